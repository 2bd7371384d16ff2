package main

import (
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestDocsMrctlListsAllCommands(t *testing.T) {
	page, err := os.ReadFile("../../docs/mrctl.md")
	if err != nil {
		t.Fatal(err)
	}

	rows := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(mrctl [^`]+)` \\| .{10,} \\|$").
		FindAllStringSubmatch(string(page), -1) {
		var words []string
		for w := range strings.FieldsSeq(row[1]) {
			if strings.ToLower(w) != w || strings.HasPrefix(w, "-") {
				break // the remaining words are arguments
			}
			words = append(words, w)
		}
		rows[strings.Join(words, " ")] = true
	}

	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Runnable() && c.Name() != "help" && (!c.HasSubCommands() || c.HasLocalFlags() && c.Name() == "backup") {
			if !rows[c.CommandPath()] {
				t.Errorf("docs/mrctl.md has no row for %s", c.CommandPath())
			}
			delete(rows, c.CommandPath())
		}

		for _, sub := range c.Commands() {
			walk(sub)
		}
	}

	walk(newRootCommand(cli.NewOptions(version, io.Discard, io.Discard)))
	for name := range rows { // map order does not matter: every leftover row is an error
		t.Errorf("docs/mrctl.md has a row for %s, which is not a command", name)
	}
}
