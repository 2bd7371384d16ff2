package main

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// committedOffset returns the offset that consumer group "g" has committed in partition 0 of topic
// "t".
func (c *cliFixture) committedOffset() string {
	c.Helper()
	for line := range strings.Lines(c.mustRun("", "consumer", "describe", "g")) {
		if f := strings.Fields(line); len(f) > 2 && f[0] == "t" && f[1] == "0" {
			return f[2]
		}
	}
	return "nothing"
}

func TestReadWithGroupResumesAtCommit(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.cluster.CreateTopic("t", 1)
		c.mustRun(numberedLines(10), "append", "t", "--partition", "0")
		for _, step := range []struct{ args, out string }{
			{"--max 3", "0\n1\n2\n"},
			{"--max 2 --print offset,value", "3\t3\n4\t4\n"},
			{"", "5\n6\n7\n8\n9\n"},
			{"", ""},
			{"--max 1 --follow --from start", "x\n"},
		} {
			if step.out == "x\n" {
				c.mustRun("x", "append", "t")
			}
			out := c.mustRun("", append([]string{"read", "t", "--group", "g"}, strings.Fields(step.args)...)...)
			if out != step.out {
				t.Errorf("read --group g %s printed %q, want %q", step.args, out, step.out)
			}
		}

		if at := c.committedOffset(); at != "11" {
			t.Errorf("committed offset after all reads = %s, want 11", at)
		}
		if out := c.mustRun("", "read", "t", "--group", "other", "--from", "end"); out != "" {
			t.Errorf("read --from end with a new group printed %q, want no output", out)
		}
	})
}

// runPipedToHead runs mrctl with a pipe as its stdout, and closes the pipe after reading at least n
// lines, as head does. It returns the data that it read.
func (c *cliFixture) runPipedToHead(n int, args ...string) string {
	c.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		c.Fatal(err)
	}

	got := make(chan string)
	go func() {
		var all strings.Builder
		for buffer := make([]byte, 1<<16); strings.Count(all.String(), "\n") < n; {
			k, err := r.Read(buffer)
			if err != nil {
				break
			}
			all.Write(buffer[:k])
		}

		_ = r.Close()
		got <- all.String()
	}()

	var stderr bytes.Buffer
	code := run(context.WithoutCancel(c.Context()),
		append([]string{"--addr", strings.Join(c.cluster.Addrs(), ",")}, args...), nil, w, &stderr)
	if err := w.Close(); code != cli.ExitOK || stderr.Len() > 0 || err != nil {
		c.Errorf("mrctl %q: exit code %d, stderr %q, pipe Close() = %v, want ExitOK and no errors",
			args, code, stderr.String(), err)
	}
	return <-got
}

// This test runs on real time, because its subject is an operating system pipe.
func TestReadCommitsOnlyWhatPipeConsumed(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.mustRun(numberedLines(1000), "append", "t", "--partition", "0")
	for _, step := range []struct {
		lines              int
		follow             bool
		first, last, after string
	}{{3, false, "0\n", "2\n", "3"}, {7, true, "3\n", "9\n", "10"}, {5000, false, "10\n", "999\n", "1000"}} {
		args := []string{"read", "t", "--group", "g"}
		if step.follow {
			args = append(args, "--follow")
		}

		got := c.runPipedToHead(step.lines, args...)
		if !strings.HasPrefix(got, step.first) || !strings.HasSuffix(got, step.last) ||
			c.committedOffset() != step.after {
			t.Errorf("read --group | head -%d printed %q and committed offset %s, want %q to %q and offset %s",
				step.lines, got, c.committedOffset(), step.first, step.last, step.after)
		}
	}
}

func TestReadWithGroupRejectsConflictingFlags(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	for args, want := range map[string]string{
		"--group g --partition 0": "assigns partitions to its members",
		"--group g --to 3":        "use --max to stop early",
		"--group g --from 3":      "mrctl consumer reset",
		"--group g --from 0":      "mrctl consumer reset",
		"--group=":                "needs a consumer group name",
	} {
		r := c.run(nil, append([]string{"read", "t"}, strings.Fields(args)...)...)
		if r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("read %s = %+v, want ExitUsage with %q", args, r, want)
		}
	}
}
