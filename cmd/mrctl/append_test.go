package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestAppendCompressedRoundTrip(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	in := numberedLines(2000)
	stored := 0

	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		c.mustRun(in, "append", "t", "--compress", codec)
		n := c.cluster.Compressed("t", 0)
		if n == stored {
			t.Errorf("append --compress %s stored no compressed batch, want at least one", codec)
		}
		stored = n
	}

	if got := c.mustRun("", "read", "t"); got != strings.Repeat(in, 4) {
		t.Errorf("read printed %d bytes that differ from the input, want the %d appended bytes", len(got), 4*len(in))
	}
}

func TestAppendRejectsUnknownCodec(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	if r := c.run(strings.NewReader("x"), "append", "t", "--compress", "brotli"); r.exitCode != cli.ExitUsage ||
		!strings.Contains(r.stderr, "gzip, snappy, lz4, zstd") {
		t.Errorf("append --compress brotli = %+v, want ExitUsage with the list of codecs", r)
	}
}
