package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// corruptLastCopy changes one byte of the last copy of text in the journal files under dir.
func corruptLastCopy(t *testing.T, dir, text string) {
	t.Helper()
	file, offset := "", 0
	testkit.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".seg" {
			return err
		}
		data, err := os.ReadFile(path)
		if i := bytes.LastIndex(data, []byte(text)); i >= 0 {
			file, offset = path, i
		}
		return err
	}))

	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte{^text[0]}, int64(offset))
	testkit.Must(t, errors.Join(err, f.Close()))
}

func TestDropCorruptPackCommand(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	ctx := testkit.Context(t)
	cluster := nodes.Start(t, 1, nodes.WithDiskStore(t))
	mrctl := func(args string, wantCode int, want string) error {
		var stdout, stderr bytes.Buffer
		code := run(ctx, strings.Fields("--addr "+cluster.Configs[1].ClientAddr+" "+args), nil, &stdout, &stderr)
		output := collapseSpaces(stdout.String() + " " + stderr.String())
		if code != wantCode || !strings.Contains(output, want) {
			return fmt.Errorf("mrctl %s exits with %d and prints %q, want %d and %q",
				args, code, output, wantCode, want)
		}
		return nil
	}

	// Each record fills a pack, and one step of the search does not reach the corrupt one.
	const records, drop = 35, "partition drop-corrupt-pack t 0"
	c := cluster.Client(client.Config{})
	testkit.Must(t, mrctl("topic create t --partitions 1 --config cleanup.policy=compact", cli.ExitOK, ""))

	for i := range records {
		_, err := c.AppendOnce(ctx, "t", 0, client.Record{
			Key:   fmt.Append(nil, "key-", i),
			Value: make([]byte, 520<<10),
		})
		testkit.Must(t, err)
	}

	testkit.Must(t, mrctl("topic alter t --config max.compaction.lag.ms=1", cli.ExitOK, ""))
	testkit.Eventually(t, "the partition is compacted", func() bool {
		desc, err := c.Describe(ctx, "t", true)
		testkit.Must(t, err)
		return desc.GetPartitions()[0].GetCleanEnd() == records
	})
	testkit.Must(t, mrctl(drop, cli.ExitFailed, "no corrupt pack"))

	cluster.Stop(1)
	corruptLastCopy(t, cluster.Configs[1].DataDir, "key-33")
	cluster.Start(1)
	testkit.Must(t, mrctl(drop, cli.ExitOK, "mrctl "+drop+" --confirm 33-33"))
	testkit.Must(t, mrctl(drop+" -o json", cli.ExitOK, `"first_offset":33,"last_offset":33,"dropped":false`))
	testkit.Eventually(t, "health names the command", func() error {
		return mrctl("cluster health", cli.ExitCheckFailed, "mrctl "+drop)
	})

	testkit.Must(t, mrctl(drop+" --confirm 33", cli.ExitUsage, "offset range"))
	testkit.Must(t, mrctl(drop+" --confirm 32-32", cli.ExitFailed, "not corrupt"))
	testkit.Must(t, mrctl(drop+" --confirm 33-33", cli.ExitOK, "STATUS DROPPED"))
	testkit.Must(t, mrctl(drop+" --confirm 33-33", cli.ExitOK, "STATUS ALREADY GONE"))
	testkit.Eventually(t, "the cluster is healthy", func() error { return mrctl("cluster health", cli.ExitOK, "") })

	cluster.Stop(1)
	cluster.Start(1)
	testkit.Must(t, mrctl("read t --print offset", cli.ExitOK, "31 32 34"))
	testkit.Must(t, mrctl("backup "+t.TempDir(), cli.ExitOK, ""))
}
