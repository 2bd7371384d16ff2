//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// smallDisk mounts a disk of some MiB. It needs root.
func smallDisk(t *testing.T, mib int) (dir string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts a small tmpfs")
	}
	dir = t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)); err != nil {
		t.Fatalf("mounting a tmpfs: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmounting %s: %v", dir, err)
		}
	})
	return dir
}

// freeOn is what is free on a disk.
func freeOn(t *testing.T, dir string) int64 {
	t.Helper()
	var st syscall.Statfs_t
	must(t, syscall.Statfs(dir, &st))
	return int64(st.Bavail) * st.Bsize
}

// fill appends records of a MiB to a topic until the disk is full, or n of them, and returns how many were
// acknowledged.
func fill(ctx context.Context, t *testing.T, cl *client.Client, topic string, n int) (acked int, full bool) {
	t.Helper()
	value := make([]byte, 1<<20)
	rand.Read(value) // never fails; the store makes nothing smaller of it
	for range n {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := cl.AppendOnce(attempt, topic, 0, client.Record{Value: value})
		cancel()
		switch {
		case err == nil:
			acked++
		case errors.Is(err, client.DiskFull):
			return acked, true
		default:
			t.Fatalf("after %d records: %v", acked, err)
		}
	}
	return acked, false
}

// awaitSpace waits until a node whose disk was full accepts an append to a topic again.
func awaitSpace(ctx context.Context, t *testing.T, cl *client.Client, dir, topic string) {
	t.Helper()
	began := time.Now()
	testkit.Eventually(t, "disk space is reclaimed", func() bool { n, _ := fill(ctx, t, cl, topic, 1); return n == 1 }, testkit.Within(e2eTimeout))
	t.Logf("appends resumed after %v, with %d MiB free", time.Since(began).Round(100*time.Millisecond), freeOn(t, dir)>>20)
}

// stock appends n records of a MiB, faster than fill, where none may be refused.
func stock(ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string, n int) {
	t.Helper()
	out, err := c.Command(ctx, "mrbench", "append", "--addr", c.Addr(), "--topic", topic, "--records", fmt.Sprint(n), "--size", fmt.Sprint(1<<20)).CombinedOutput()
	if err != nil {
		t.Fatalf("mrbench: %v\n%s", err, out)
	}
}

func readable(ctx context.Context, t *testing.T, cl *client.Client, topic string, atLeast int) {
	t.Helper()
	r, err := cl.NewReader(ctx, topic, client.ReadConfig{})
	must(t, err)
	defer r.Close()
	n := 0
	for rec, err := range r.All(ctx) {
		must(t, err)
		if len(rec.Value) != 1<<20 {
			t.Fatalf("a record of %d bytes at offset %d", len(rec.Value), rec.Offset)
		}
		n++
	}
	if n < atLeast {
		t.Fatalf("%d records, want at least %d", n, atLeast)
	}
}

func TestAFullDiskRefusesAppendsServesReadsAndRecovers(t *testing.T) {
	testkit.Long(t, "fills a file system") // not parallel: fill allows each append 2 s
	const disk = 1024                      // MiB: of it, 256 are the low mark
	must(t, buildBinaries())
	dir := smallDisk(t, disk)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	defer cancel()
	c, err := localcluster.New(localcluster.Config{Bin: bin, Dir: dir, Nodes: 1, Flags: []string{"--election-timeout", "200ms"}}) // retention looks every ten of them
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.Healthy(ctx))
	cl := connect(t, c)
	for _, topic := range []string{"a", "b"} {
		if _, _, err := cl.CreateTopic(ctx, topic, 1, 1); err != nil {
			t.Fatal(err)
		}
	}
	inA, full := fill(ctx, t, cl, "a", disk)
	if !full || inA < disk/4 {
		t.Fatalf("%d records of a MiB stored on a disk of %d MiB; full: %v", inA, disk, full)
	}
	t.Logf("full after %d MiB, %d MiB are free", inA, freeOn(t, dir)>>20)
	for range 3 {
		if n, full := fill(ctx, t, cl, "b", 1); n != 0 || !full {
			t.Fatal("an append got through")
		}
	}
	readable(ctx, t, cl, "a", inA)
	out, err := c.Ctl(ctx, "cluster", "health").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "the disk of node 1 is nearly full") || !strings.Contains(string(out), "mrctl topic alter") {
		t.Fatalf("health: %v, %s", err, out)
	}

	if out, err = c.Ctl(ctx, "topic", "alter", "a", "--retention-bytes", "64MiB").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	awaitSpace(ctx, t, cl, dir, "b")
	readable(ctx, t, cl, "a", 64)

	stock(ctx, t, c, "b", disk/8)
	inB, full := fill(ctx, t, cl, "b", disk)
	if !full {
		t.Fatalf("%d more MiB stored, and the disk is not full", inB)
	}
	inB += disk / 8
	t.Logf("full again after %d MiB", inB)

	_, err = c.Kill(1)
	must(t, err)
	must(t, c.StartAll())
	testkit.Eventually(t, "the node serves after a restart on a full disk", func() bool {
		_, err := cl.Describe(ctx, "a", true)
		return err == nil
	})
	readable(ctx, t, cl, "b", inB)
	more, full := fill(ctx, t, cl, "b", disk) // a start gives back what the store kept for its log
	if !full {
		t.Fatalf("%d more MiB stored after the restart, and the disk is not full", more)
	}
	if out, err = c.Ctl(ctx, "topic", "delete", "b").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	awaitSpace(ctx, t, cl, dir, "a")
	must(t, c.Healthy(ctx))
}
