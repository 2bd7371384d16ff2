package mangen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// Main is the whole of a program that is built with the tag: it writes into the directory that it is given, and exits.
func Main(root *cobra.Command) {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "this binary was built with the \"manual\" tag to generate man pages and shell completions; pass the output directory as its only argument")
		os.Exit(2)
	}
	if err := Write(root, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Write makes DIR/man1 with a page for each command, dated by SOURCE_DATE_EPOCH, and DIR/bash, DIR/zsh and DIR/fish, each with a file
// named as that shell wants it.
func Write(root *cobra.Command, dir string) error {
	name := root.Name()
	root.InitDefaultCompletionCmd()
	root.DisableAutoGenTag = true
	for _, sub := range []string{"man1", "bash", "zsh", "fish"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			return err
		}
	}
	return errors.Join(
		doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "multiraftd", Manual: "multiraftd"}, filepath.Join(dir, "man1")),
		root.GenBashCompletionFileV2(filepath.Join(dir, "bash", name), true),
		root.GenZshCompletionFile(filepath.Join(dir, "zsh", "_"+name)),
		root.GenFishCompletionFile(filepath.Join(dir, "fish", name+".fish"), true))
}
