//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func TestDiskFullPurgesDeletedTopic(t *testing.T) {
	testkit.SkipUnlessLong(t, "fills a file system")
	const disk = 1024 // in MiB; a node treats its disk as full below 256 MiB free
	requireBinaries(t)
	dir := mountSmallDisk(t, disk)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	defer cancel()

	c, err := localcluster.New(localcluster.Config{
		Bin:   binDir,
		Dir:   dir,
		Nodes: 1,
		Flags: []string{"--election-timeout", "200ms"},
	})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))

	cl := openClusterClient(t, c)
	for _, topic := range []string{"a", "b"} {
		if _, _, err := cl.CreateTopic(ctx, topic, 1, 1); err != nil {
			t.Fatal(err)
		}
	}

	appendOneMiBRecords(ctx, t, c, "a", disk/4)
	ctl := func(args ...string) string {
		t.Helper()
		out, err := c.MrctlCommand(ctx, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("mrctl %v failed: %v: %s", args, err, out)
		}
		return string(out)
	}

	if output := ctl("topic", "delete", "a"); !strings.Contains(output, "to undo the deletion") {
		t.Fatalf("topic delete printed %q, want a hint on undoing the deletion", output)
	}

	appendOneMiBRecords(ctx, t, c, "b", disk/8)
	if output := ctl("topic", "list", "--deleted"); !strings.Contains(output, "\na ") {
		t.Fatalf("topic list --deleted before the disk was full printed:\n%s\nwant topic a", output)
	}

	// These records fit only once topic a is purged. The client retries while the disk is full.
	const n = disk * 7 / 16
	value := make([]byte, 1<<20)
	rand.Read(value) // random data is incompressible; Read never fails

	for i := range n {
		if _, err := cl.AppendOnce(ctx, "b", 0, client.Record{Value: value}); err != nil {
			t.Fatalf("AppendOnce(record %d of %d) = %v, want the purge to make space for it", i, n, err)
		}
	}

	if output := ctl("topic", "list", "--deleted"); strings.Contains(output, "\na ") {
		t.Fatalf("topic list --deleted after the disk was full printed:\n%s\nwant topic a purged", output)
	}
	wantRecordsReadable(ctx, t, cl, "b", disk/8+n)
}
