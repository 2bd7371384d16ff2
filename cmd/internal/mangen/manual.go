package mangen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// Main writes the man pages and shell completions to the directory given as the only command-line
// argument, and then exits.
func Main(root *cobra.Command) {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "this binary was built with the \"manual\" tag to generate man pages and shell "+
			"completions; pass the output directory as its only argument")
		os.Exit(2)
	}

	if err := WriteManAndCompletions(root, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// WriteManAndCompletions writes one man page per command to dir/man1, dated by SOURCE_DATE_EPOCH.
// It also writes completion scripts to dir/bash, dir/zsh and dir/fish, under the file name that
// each shell expects.
func WriteManAndCompletions(root *cobra.Command, dir string) error {
	name := root.Name()
	root.InitDefaultCompletionCmd()
	root.DisableAutoGenTag = true
	for _, sub := range []string{"man1", "bash", "zsh", "fish"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			return err
		}
	}

	return errors.Join(
		doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "multiraftd", Manual: "multiraftd"},
			filepath.Join(dir, "man1")),
		root.GenBashCompletionFileV2(filepath.Join(dir, "bash", name), true),
		root.GenZshCompletionFile(filepath.Join(dir, "zsh", "_"+name)),
		root.GenFishCompletionFile(filepath.Join(dir, "fish", name+".fish"), true))
}
