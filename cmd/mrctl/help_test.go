package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// newTestCommandTree returns the root command, with the built-in commands and argument checks that
// mrctl adds at startup.
func newTestCommandTree() *cobra.Command {
	root := newRootCommand(cli.NewOptions(version, io.Discard, io.Discard))
	addHelpAndCompletionCommands(root)
	configureUsageErrors(root)
	return root
}

// validateExampleCommandLine validates the mrctl command, flags and arguments in one line of shell,
// without running it. It returns the command path, such as "mrctl topic create".
func validateExampleCommandLine(t *testing.T, line string) string {
	t.Helper()
	args := splitShellWords(line + "\n")
	args = args[slices.Index(args, "mrctl")+1:]
	end := slices.IndexFunc(args, func(w string) bool { return slices.Contains([]string{"<", ">", "|", "#"}, w) })
	if end >= 0 {
		args = args[:end]
	}

	cmd, rest, err := newTestCommandTree().Find(args)
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err == nil {
		err = cmd.ValidateArgs(cmd.Flags().Args())
	}
	if err == nil {
		err = cmd.ValidateFlagGroups()
	}
	if err != nil {
		t.Errorf("parsing the example %q failed: %v", line, err)
		return ""
	}
	return cmd.CommandPath()
}

// TestHelpHasValidExamples requires every visible command to have an example, and every example to
// be a valid call of that command or of one of its subcommands.
func TestHelpHasValidExamples(t *testing.T) {
	walkCommandTree(newTestCommandTree(), func(cmd *cobra.Command) {
		if !cmd.Hidden && cmd.Example == "" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		for line := range strings.Lines(cmd.Example) {
			if path := validateExampleCommandLine(t, line); !strings.HasPrefix(path+" ", cmd.CommandPath()+" ") {
				t.Errorf("the example %q does not call %s", line, cmd.CommandPath())
			}
		}
	})
}

func TestDocsHaveValidExamples(t *testing.T) {
	page, err := os.ReadFile("../../docs/mrctl.md")
	if err != nil {
		t.Fatal(err)
	}

	blocks := strings.Split(string(page), "```sh\n")[1:]
	if len(blocks) == 0 {
		t.Fatal("docs/mrctl.md has no sh blocks")
	}

	for _, block := range blocks {
		block, _, _ = strings.Cut(block, "```")
		for line := range strings.Lines(block) {
			if line = strings.TrimLeft(line, " "); strings.Contains(line, "mrctl ") && !strings.HasPrefix(line, "#") {
				validateExampleCommandLine(t, line)
			}
		}
	}
}
