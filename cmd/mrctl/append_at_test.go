package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestAppendAtStoresAllOrNothing(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.cluster.CreateTopic("wide", 2)
	check := func(stdin, args string, exitCode int, text string) {
		t.Helper()
		r := c.run(strings.NewReader(stdin), strings.Fields("append "+args)...)
		if r.exitCode != exitCode || !strings.Contains(r.stdout+r.stderr, text) {
			t.Errorf("append %s = %+v, want exit code %d and %q", args, r, exitCode, text)
		}
	}

	check("a\n\nb", "t --at 0 --receipt", cli.ExitOK, "0\t0\t3\t")
	check("x", "t --at 2", 1, "ends at offset 3")
	check("x", "t --at 010", 1, "to end at offset 10")
	check("", "t --at 3", 1, "stdin is empty")
	check(strings.Repeat(strings.Repeat("x", 999)+"\n", 9000), "t --at 3", 1, "split the input")
	check("x", "t --at=", cli.ExitUsage, "0 or more")
	check("x", "t --at -1", cli.ExitUsage, "0 or more")
	check("x", "t --at 3 --rate 1", cli.ExitUsage, "--at and --rate")
	check("x", "wide --at 0", cli.ExitUsage, "requires --partition")
	check("x", "wide --at 0 --partition 1 --receipt", cli.ExitOK, "1\t0\t1\t")

	if got := c.mustRun("", "read", "t"); got != "a\n\nb\n" {
		t.Errorf("read = %q, want only the first input", got)
	}
}
