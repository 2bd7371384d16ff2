package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestHelpExamples checks that every command has an example of its own, and that each example
// is a valid command line.
func TestHelpExamples(t *testing.T) {
	for todo := []*cobra.Command{newRootCommand()}; len(todo) > 0; todo = todo[1:] {
		cmd := todo[0]
		todo = append(todo, cmd.Commands()...)
		if !strings.Contains(cmd.Example, "  "+cmd.CommandPath()) {
			t.Errorf("%s has no example", cmd.CommandPath())
		}

		for line := range strings.Lines(strings.ReplaceAll(cmd.Example, "\\\n", "")) {
			line, _, _ = strings.Cut(line, " < ")
			words := strings.Fields(line)
			if len(words) == 0 || words[0] == "#" {
				continue
			}
			if err := validateExampleCommandLine(words); err != nil {
				t.Errorf("parsing the example %q failed: %v", strings.Join(words, " "), err)
			}
		}
	}
}

// validateExampleCommandLine validates a command line without running it.
func validateExampleCommandLine(words []string) error {
	root := newRootCommand()
	cmd, args, err := root.Find(words[1:])
	if err != nil {
		return err
	}
	if words[0] != root.Name() || cmd.HasSubCommands() {
		return errors.New("not a complete command")
	}
	if err := cmd.ParseFlags(args); err != nil {
		return err
	}
	if err := errors.Join(cmd.ValidateArgs(cmd.Flags().Args()), cmd.ValidateRequiredFlags()); err != nil {
		return err
	}
	if cmd.Name() == "start" && !cmd.Flags().Changed("config") {
		_, _, err = loadConfig(cmd.Flags(), io.Discard)
	}
	return err
}
