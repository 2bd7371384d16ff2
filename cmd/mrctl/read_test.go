package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/records"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestReadFollowWaitsForFutureOffset(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, args := range [][]string{{}, {"--partition", "0"}} {
			c := startCluster(t, 1)
			c.cluster.CreateTopic("t", 1)
			c.mustRun(numberedLines(3), "append", "t")
			out, in := io.Pipe()
			var stderr bytes.Buffer

			ended := make(chan int, 1)
			go func() {
				ended <- run(c.Context(),
					append(
						[]string{"--addr", c.cluster.Addrs()[0], "read", "t", "--from", "5", "--follow", "--max", "2"},
						args...),
					nil, in, &stderr, nodes.DialOption(t))
				in.Close()
			}()

			c.mustRun(numberedLines(10), "append", "t")
			lines := bufio.NewScanner(out)
			for _, want := range []string{"2", "3"} {
				if !lines.Scan() || lines.Text() != want {
					t.Errorf("read --from 5 --follow %v printed %q, want %q", args, lines.Text(), want)
				}
			}

			if code := <-ended; code != cli.ExitOK || stderr.Len() > 0 {
				t.Errorf("read --follow %v: exit code %d, stderr %q, want ExitOK and empty stderr",
					args, code, stderr.String())
			}
		}
	})
}

// bufferWithWriteHook is a buffer that calls beforeFirstWrite before the first write.
type bufferWithWriteHook struct {
	bytes.Buffer
	beforeFirstWrite func()
}

func (w *bufferWithWriteHook) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		w.beforeFirstWrite()
	}
	return w.Buffer.Write(p)
}

func TestReadSkipsRecordsDeletedByRetention(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", 1)

		// Use records larger than mrctl's output buffer, so that mrctl writes each record to stdout
		// before it fetches the next.
		record := strings.Repeat("x", 2*records.ReadBufferBytes)
		for range 5 {
			c.mustRun(record+"\n", "append", "t", "--batch-bytes", "1")
		}

		calls := 0
		c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			calls++
			if calls == 3 { // break the stream after the first response with records
				return clienttest.BreakBefore
			}
			return clienttest.None
		})

		var stderr bytes.Buffer
		stdout := bufferWithWriteHook{beforeFirstWrite: func() {
			for range 4 {
				c.cluster.Truncate("t", 0)
			}
		}}

		code := run(c.Context(), []string{"--addr", c.cluster.Addrs()[0], "read", "t"},
			nil, &stdout, &stderr, nodes.DialOption(t))
		want := "t/0: retention deleted offsets 1 to 3 before they were read; continuing at offset 4\n"
		if code != cli.ExitOK || stderr.String() != want || stdout.String() != strings.Repeat(record+"\n", 2) {
			t.Errorf("read overtaken by retention: exit code %d, %d bytes, stderr %q, want ExitOK, 2 records and %q",
				code, stdout.Len(), stderr.String(), want)
		}
	})
}

// This test runs on real time, because its subject is an operating system pipe.
func TestReadFollowExitsWhenStdoutCloses(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.mustRun("one\n", "append", "t")
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()

	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()

	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, []string{"--addr", c.cluster.Addrs()[0], "read", "t", "--follow"}, nil, out, io.Discard)
	}()
	if line, err := bufio.NewReader(in).ReadString('\n'); err != nil || line != "one\n" {
		t.Errorf("first line of read --follow = %q, %v, want %q", line, err, "one\n")
	}
	if err := in.Close(); err != nil { // close the pipe early, like "mrctl consume | head -1"
		t.Error(err)
	}
	if code := <-ended; code != cli.ExitOK {
		t.Errorf("read --follow exited with %d after stdout closed, want ExitOK", code)
	}
}

func TestReadJSONDoesNotEscapeHTML(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.mustRun("<a&b>\n", "append", "t", "--key", "<k>")
	if got := c.mustRun("", "read", "t", "--print", "json"); !strings.Contains(got, `"key":"<k>","value":"<a&b>"`) {
		t.Errorf("read --print json printed %s, want key <k> and value <a&b> unescaped", got)
	}
}

func TestReadPositionFlagsIgnoreCase(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "1")
	c.mustRun("a\nb\n", "append", "t")
	for _, args := range [][]string{
		{"--from", "start", "--to", "end"},
		{"--from", "START", "--to", "End"},
		{"--from", "1h"},
	} {
		if out := c.mustRun("", append([]string{"read", "t"}, args...)...); out != "a\nb\n" {
			t.Errorf("read %q printed %q, want records a and b", args, out)
		}
	}
}
