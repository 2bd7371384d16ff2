//go:build linux

package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// If the disk fills up before the disk space monitor notices, the node must stop without losing
// acknowledged records. This can happen when another process fills the disk between two polls.
func TestDiskFullStopsNodeWithoutDataLoss(t *testing.T) {
	// This test runs on real time, because it fills a real file system.
	testkit.SkipUnlessLong(t, "fills a file system")
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts a small tmpfs")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=96m"); err != nil {
		t.Fatalf("mounting a tmpfs: %v", err)
	}

	t.Cleanup(func() {
		// Detach lazily, because a store that has failed keeps its files open.
		if err := syscall.Unmount(disk, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmounting: %v", err)
		}
	})

	peer := testkit.ReserveAddr(t)
	dir := filepath.Join(disk, "data")
	n, c := startWithFakeFreeSpace(ctx, t, dir, peer)
	if _, _, err := c.CreateTopic(ctx, "t", 1, 1); err != nil {
		t.Fatalf("CreateTopic() failed: %v", errors.Join(err, n.Close()))
	}

	acked := appendUntilFailure(ctx, t, n, c)
	var failed *StorageError
	if !errors.As(n.Err(), &failed) || !errors.Is(n.Err(), syscall.ENOSPC) {
		t.Errorf("the node ended with %v, want a storage failure for lack of space", n.Err())
	}
	if err := errors.Join(c.Close(), ignoreStoreInUseError(n.Close())); err != nil {
		t.Error(err)
	}
	if acked < 32 {
		t.Fatalf("%d records were acknowledged before the node failed with %v, want at least 32", acked, failed)
	}

	// The failed store keeps its directory locked until the process exits, so restart from a copy.
	copied := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}

	n, c = startWithFakeFreeSpace(ctx, t, copied, peer)
	r, err := c.NewReader(ctx, "t", client.ReadConfig{})
	if err != nil {
		t.Fatal(err)
	}

	read := 0
	for _, err := range r.All(ctx) {
		if err != nil {
			t.Error(err)
			break
		}
		read++
	}

	if read < acked {
		t.Errorf("read %d records after the restart, want at least the %d acknowledged records", read, acked)
	}
	if err := errors.Join(r.Close(), c.Close(), n.Close()); err != nil {
		t.Error(err)
	}
}

// startWithFakeFreeSpace starts a node whose disk monitor always sees plenty of free space. The
// fake disk reports a small total size, which keeps the node's reserve file small. The reserve file
// is a placeholder that the node deletes to free space in an emergency.
func startWithFakeFreeSpace(ctx context.Context, t *testing.T, dir, peer string) (*Node, *client.Client) {
	t.Helper()
	plenty := func(string) (uint64, uint64, error) { return 1 << 40, 1 << 20, nil }
	n, err := Start(ctx, Config{
		ID:         1,
		DataDir:    dir,
		Bootstrap:  map[raftcore.NodeID]string{1: peer},
		ClientAddr: testkit.ReserveAddr(t),
		PeerAddr:   peer,
		FreeSpace:  plenty,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Ready(ctx); err != nil {
		t.Fatalf("Ready() failed: %v", errors.Join(err, n.Close()))
	}

	c, err := client.Open(client.Config{Addrs: []string{n.ClientAddr()}})
	if err != nil {
		t.Fatalf("client.Open() failed: %v", errors.Join(err, n.Close()))
	}
	return n, c
}

// appendUntilFailure appends until the node fails, and returns the number of acknowledged records.
func appendUntilFailure(ctx context.Context, t *testing.T, n *Node, c *client.Client) (acked int) {
	t.Helper()
	running, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		select {
		case <-n.Done():
			cancel()
		case <-running.Done():
		}
	}()

	for n.Err() == nil {
		receipt, err := c.AppendOnce(running, "t", 0, client.Record{Value: make([]byte, 1<<20)})
		if err == nil {
			if receipt.Offset != int64(acked) {
				t.Fatalf("AppendOnce() = offset %d, want %d", receipt.Offset, acked)
			}
			acked++
		} else if n.Err() == nil {
			select {
			case <-n.Done():
			case <-ctx.Done():
				t.Fatalf("the node kept running after a failed append: %v", err)
			}
		}
	}

	return acked
}

// ignoreStoreInUseError returns nil for ErrStoreInUse, and other errors unchanged. Node.Close may
// return ErrStoreInUse after a storage failure.
func ignoreStoreInUseError(err error) error {
	if errors.Is(err, ErrStoreInUse) {
		return nil
	}
	return err
}
