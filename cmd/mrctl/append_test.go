package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestLinesAreStoredCompressedAndReadAsTheyWere(t *testing.T) {
	c := start(t, 1)
	c.cluster.CreateTopic("t", 1)
	in, stored := numbers(2000), 0
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		c.must(in, "append", "t", "--compress", codec)
		n := c.cluster.Compressed("t", 0)
		if n == stored {
			t.Errorf("%s: nothing is compressed", codec)
		}
		stored = n
	}
	if got := c.must("", "read", "t"); got != strings.Repeat(in, 4) {
		t.Errorf("read back %d bytes of %d", len(got), 4*len(in))
	}
}

func TestWhatCannotBeCompressedYetIsStoredAllTheSameAndTold(t *testing.T) {
	c := start(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.cluster.SetPlainOnly(true)
	r := c.run(strings.NewReader(numbers(100)), "append", "t", "--compress", "zstd")
	if r.code != cli.ExitDone || !strings.Contains(r.stderr, "mrctl cluster finalize") || c.must("", "read", "t") != numbers(100) {
		t.Errorf("%+v", r)
	}
	if r := c.run(strings.NewReader("x"), "append", "t", "--compress", "brotli"); r.code != cli.ExitUsage || !strings.Contains(r.stderr, "gzip, snappy, lz4, zstd") {
		t.Errorf("%+v", r)
	}
}
