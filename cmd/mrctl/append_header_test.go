package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestProduceAddsHeaders(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	produce := func(args ...string) runResult {
		return c.run(strings.NewReader("a\nb\n"), append([]string{"produce", "t"}, args...)...)
	}

	for _, args := range [][]string{{"--header", "plain"}, {"-H", "multiraft.delay=1s", "--delay", "1s"}} {
		if r := produce(args...); r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, "--header") {
			t.Errorf("produce %q = %+v, want ExitUsage", args, r)
		}
	}

	if r := produce("--header", "url=http://x?a=1,2", "-H", "source: shop"); r.exitCode != cli.ExitOK {
		t.Fatalf("produce = %+v, want ExitOK", r)
	}

	got := c.run(nil, "consume", "t", "-o", "json").stdout
	for _, want := range []string{`"url"`, `"http://x?a=1,2"`, `"source"`, `"shop"`} {
		if strings.Count(got, want) != 2 {
			t.Errorf("consume printed %s, want %s in both records", got, want)
		}
	}
}
