package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/test/testkit"
)

var updateDocs = flag.Bool("update", false, "regenerate docs/mrctl-reference.md")

const referenceIntroduction = "# mrctl command reference\n\n" +
	"`make gen` generates this page from the commands' help. [mrctl](mrctl.md) has the global flags, " +
	"the exit codes and the common tasks.\n\n| Command | Purpose |\n|---|---|\n"

func commandReference() string {
	var index, sections strings.Builder
	walkCommandTree(newTestCommandTree(), func(c *cobra.Command) {
		path := c.CommandPath()
		if !c.HasParent() || c.Hidden || c.Name() == "help" || strings.HasPrefix(path, "mrctl completion") {
			return
		}

		heading := "###"
		if c.Parent() == c.Root() {
			heading = "##"
			fmt.Fprintf(&index, "| [`%s`](#mrctl-%[1]s) | %s |\n", c.Name(), c.Short)
		}

		fmt.Fprintf(&sections, "\n%s %s\n\n```text\n%s\n", heading, path, cmp.Or(c.Long, c.Short))
		if !c.HasSubCommands() || c.HasAvailableLocalFlags() {
			fmt.Fprintf(&sections, "\nUsage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), c.Example)
		}
		if c.HasAvailableLocalFlags() {
			fmt.Fprintf(&sections, "\nFlags:\n%s", c.LocalFlags().FlagUsagesWrapped(110))
		}
		sections.WriteString("```\n")
	})
	return referenceIntroduction + index.String() + sections.String()
}

func TestDocsReferenceIsCurrent(t *testing.T) {
	const path = "../../docs/mrctl-reference.md"
	want := commandReference()
	if *updateDocs {
		testkit.Must(t, os.WriteFile(path, []byte(want), 0o644))
	}

	got, err := os.ReadFile(path)
	testkit.Must(t, err)
	if string(got) != want {
		t.Error("docs/mrctl-reference.md differs from the commands' help; run make gen")
	}
}
