package sealing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	// volumeBytes is enough for segments of the full size.
	volumeBytes = 17 << 30
	// With this page cache and delay, the sealer reads most segments from the disk.
	pageCacheBytes = 256 << 20
	sealAfter      = 8 * time.Second

	backlogMetric = "multiraft_store_sealing_backlog_bytes"
	writtenMetric = "multiraft_store_written_bytes_total"
	pollInterval  = 500 * time.Millisecond
	// settleTime is how long a node must have nothing to seal before it counts as finished.
	settleTime = 3 * time.Second
)

// node is a cluster of one node, to which a second can be added.
type node struct {
	*localcluster.Cluster
	broker string
	volume *cloudvolume.Volume // nil on the machine's own disk
}

// withDir passes f a temporary directory and a free address.
func withDir(f func(dir string, firstPort int) error) (err error) {
	dir, err := os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	port, err := localcluster.FreePorts(2)
	if err != nil {
		return err
	}
	return f(dir, port)
}

func withVolume(dir string, f func(*cloudvolume.Volume) error) error {
	v, err := cloudvolume.Mount(dir, cloudvolume.Config{
		Model: cloudvolume.GeneralPurpose, SizeBytes: volumeBytes, CachedBytesMax: pageCacheBytes,
	})
	if err != nil {
		return err
	}
	return errors.Join(f(v), v.Close())
}

func withNode(ctx context.Context, o *options, onVolume bool, flags []string, f func(*node) error) error {
	return withDir(func(dir string, port int) (err error) {
		n := &node{broker: fmt.Sprint("127.0.0.1:", port)}
		n.Cluster, err = localcluster.New(localcluster.Config{
			Bin: o.binDir, Dir: dir, Nodes: 1, JoiningNodes: 1, Flags: flags,
			NodeFlags: map[int][]string{1: {"--kafka-addr", n.broker, "--seal-after", sealAfter.String()}},
		})
		if err != nil {
			return err
		}

		run := func(v *cloudvolume.Volume) error {
			n.volume = v
			err := n.start(ctx)
			if err == nil {
				err = f(n)
			}
			return errors.Join(err, n.UnexpectedExitError(), n.Close())
		}
		if onVolume {
			return withVolume(n.DataDir(1), run)
		}
		return run(nil)
	})
}

func (n *node) start(ctx context.Context) error {
	if err := n.Start(1); err != nil {
		return err
	}
	return n.WaitHealthy(ctx)
}

func (n *node) mrctl(ctx context.Context, args ...string) error {
	if out, err := n.MrctlCommand(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("mrctl %v: %w: %s", args, err, out)
	}
	return nil
}

func (n *node) metric(ctx context.Context, name string) (float64, error) {
	metrics, err := n.Metrics(ctx, 1)
	return metrics[name], err
}

// awaitSealed waits until all closed segments are sealed and merged.
func (n *node) awaitSealed(ctx context.Context) error {
	if err := harness.Sleep(ctx, sealAfter); err != nil {
		return err
	}

	lastWritten := 0.0
	for idleSince := time.Now(); time.Since(idleSince) < settleTime; {
		metrics, err := n.Metrics(ctx, 1)
		if err := errors.Join(err, harness.Sleep(ctx, pollInterval)); err != nil {
			return err
		}

		if metrics[backlogMetric] > 0 || metrics[writtenMetric] > lastWritten+1<<20 {
			idleSince, lastWritten = time.Now(), metrics[writtenMetric]
		}
	}
	return nil
}

// sealEverything restarts the node, which ends the last segment.
func (n *node) sealEverything(ctx context.Context) error {
	if _, err := n.Stop(1); err != nil {
		return err
	}
	if err := n.start(ctx); err != nil {
		return err
	}
	return n.awaitSealed(ctx)
}

// countIndexKeys restarts the node, which also empties its caches.
func (n *node) countIndexKeys(ctx context.Context) (c engine.IndexKeyCounts, err error) {
	if _, err := n.Stop(1); err != nil {
		return c, err
	}

	kv, err := disk.OpenReadOnly(disk.PebbleOptions{
		Dir: filepath.Join(n.DataDir(1), "store"), JournalDir: filepath.Join(n.DataDir(1), "journal"),
	})
	if err != nil {
		return c, err
	}

	c, err = kv.(*engine.JournaledKV).CountIndexKeys()
	return c, errors.Join(err, kv.Close(), n.start(ctx))
}
