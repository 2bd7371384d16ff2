package node

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

const (
	halfFullDiskBytes   = 8 << 20
	halfFullRecordBytes = 64 << 10
	halfFullRecords     = halfFullDiskBytes / 2 / halfFullRecordBytes
)

// halfFullCluster has one partition, which takes half of the disk of node 3.
type halfFullCluster struct {
	*proxiedCluster
	group raftcore.GroupID
	disk  *halfFullDisk
}

// halfFullDisk is a store that fails the test if a write takes it to the Low threshold.
type halfFullDisk struct {
	*rot.KV
	t                       *testing.T
	storedBytes, otherBytes atomic.Uint64
}

func (d *halfFullDisk) freeSpace(string) (free, total uint64, err error) {
	return halfFullDiskBytes - min(halfFullDiskBytes, d.storedBytes.Load()+d.otherBytes.Load()), halfFullDiskBytes, nil
}

func (d *halfFullDisk) Commit(b *store.Batch, sync bool) error {
	if err := d.KV.Commit(b, sync); err != nil {
		return err
	}

	v, err := d.KV.KV.View()
	if err != nil {
		return err
	}

	var stored uint64
	err = v.Scan([]byte{0}, []byte{0xff}, false, func(key, value []byte) bool {
		stored += uint64(len(key) + len(value))
		return true
	})

	limit := halfFullDiskBytes - diskspace.ThresholdsFor(halfFullDiskBytes).Low
	before := d.storedBytes.Swap(stored)
	if before <= limit && stored > limit {
		d.t.Errorf("node 3 stores %d bytes, want at most %d", stored, limit)
	}
	return errors.Join(err, v.Close())
}

func withHalfFullCluster(t *testing.T, test func(*testing.T, *halfFullCluster)) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := &halfFullCluster{disk: &halfFullDisk{t: t}}
		c.proxiedCluster = newProxiedCluster(t, func(a *proxiedCluster) {
			a.configureNode = func(cfg *Config) {
				if cfg.ID == 3 {
					c.disk.KV = rot.Wrap(cfg.KV)
					cfg.KV, cfg.FreeSpace, cfg.DataDir = c.disk, c.disk.freeSpace, t.TempDir()
				}
			}
		})

		_, _, err := c.client.CreateTopicOf(c.ctx, client.NewRequestID(), client.NewTopic{
			Name: "t", Partitions: 1, Replicas: 3, Retention: client.Retention{Bytes: halfFullDiskBytes / 2},
		})
		must(t, err)
		c.group = c.raftGroupOf("t")
		c.appendRecords("t", 0, halfFullRecords, halfFullRecordBytes)
		testkit.Eventually(t, "node 3 has the records", func() bool { return c.isNode3CaughtUp(c.group) })

		test(t, c)
	})
}

func (c *halfFullCluster) awaitNode3Rebuilt(old raftcore.ReplicaID) {
	c.t.Helper()
	testkit.Eventually(c.t, "node 3 has a new voter", func() bool {
		s := c.replicaStatus(3, c.group)
		return s.Replica > old && slices.Contains(s.VoterIDs, s.Replica) && !s.Joint && c.isNode3CaughtUp(c.group)
	})
}

func (c *halfFullCluster) corruptNode3() {
	c.t.Helper()
	c.disk.RejectRepairs()
	if n, err := c.disk.CorruptMatchingValues(c.group, rot.IsEntryKey); n == 0 || err != nil {
		c.t.Fatalf("CorruptMatchingValues(all entries) = %d, %v, want at least 1 entry", n, err)
	}
	c.disk.ReportAllCorruption()
}

func TestSnapshotSpaceFreedByOldCopy(t *testing.T) {
	testkit.Integration(t)
	withHalfFullCluster(t, func(t *testing.T, c *halfFullCluster) {
		old := c.replicaStatus(3, c.group)
		c.stopNode(3)
		c.appendRecords("t", halfFullRecords, 3*halfFullRecords, halfFullRecordBytes)
		testkit.Eventually(t, "node 3 needs a snapshot", func() bool {
			return min(c.replicaStatus(1, c.group).FirstIndex, c.replicaStatus(2, c.group).FirstIndex) > old.Last+3
		})

		c.startNodes(3)
		c.awaitNode3Rebuilt(old.Replica)

		if _, high := c.readOffsetRangeFromStore(3, c.group); high != 3*halfFullRecords {
			t.Errorf("high watermark on node 3 = %d, want %d", high, 3*halfFullRecords)
		}
		if n := c.Nodes[3].counters.router.ReplicasDamaged.Load(); n != 0 {
			t.Errorf("node 3 counted %d corrupt replicas, want 0", n)
		}
	})
}

func TestSnapshotSpaceFreedByCorruptCopy(t *testing.T) {
	testkit.Integration(t)
	withHalfFullCluster(t, func(_ *testing.T, c *halfFullCluster) {
		old := c.replicaStatus(3, c.group).Replica
		c.corruptNode3()
		c.awaitNode3Rebuilt(old)
	})
}

// A replica that is being rebuilt does not fit even without its old copy. The advised move works.
func TestSnapshotSpaceAdviceWorks(t *testing.T) {
	testkit.Integration(t)
	withHalfFullCluster(t, func(t *testing.T, c *halfFullCluster) {
		c.disk.otherBytes.Store(3 << 20)
		c.corruptNode3()
		advice := regexp.MustCompile(`mrctl partition move t 0 --to (1,2|2,1) --fewer-copies`)
		testkit.Eventually(t, "health advises giving up the replica", func() bool {
			health, err := c.client.ClusterHealth(c.ctx)
			must(t, err)
			return advice.MatchString(health.String())
		})

		_, err := c.client.MovePartition(c.ctx, "t", 0, []uint64{1, 2})
		must(t, err)
		testkit.Eventually(t, "node 3 has no replica", func() bool { return c.replicaStatus(3, c.group).Replica == 0 })
	})
}

// A move may override a rebuild, but not the concurrent move that has overridden it first.
func TestRebuildAdmitsOneConcurrentMove(t *testing.T) {
	testkit.Integration(t)
	withHalfFullCluster(t, func(t *testing.T, c *halfFullCluster) {
		old := c.replicaStatus(3, c.group).Replica
		c.disk.otherBytes.Store(3 << 20)
		c.corruptNode3()
		testkit.Eventually(t, "the rebuild has started", func() bool {
			return c.replicaStatus(3, c.group).Replica > old
		})

		// None of these moves can finish, because node 3 has no room.
		moves := [][]uint64{{1, 3}, {2, 3}, {3}}
		results := make(chan error)
		for _, nodes := range moves {
			go func() {
				_, err := c.client.MovePartition(c.ctx, "t", 0, nodes)
				results <- err
			}()
		}

		accepted := 0
		for range moves {
			if err := <-results; err == nil {
				accepted++
			} else if !strings.Contains(err.Error(), "is already moving") {
				t.Errorf("MovePartition() = %v, want success or a move in progress", err)
			}
		}

		if accepted != 1 {
			t.Errorf("%d moves were accepted, want 1", accepted)
		}
	})
}

// Node 3 rejects appends with or without a small corrupt replica, and must still rebuild it.
func TestRebuildProceedsOnLowDisk(t *testing.T) {
	testkit.Integration(t)
	withHalfFullCluster(t, func(t *testing.T, c *halfFullCluster) {
		_, _, err := c.client.CreateTopic(c.ctx, "small", 1, 3)
		must(t, err)
		c.group = c.raftGroupOf("small")
		c.appendRecords("small", 0, 2, halfFullRecordBytes)
		testkit.Eventually(t, "node 3 has the records", func() bool { return c.isNode3CaughtUp(c.group) })

		old := c.replicaStatus(3, c.group).Replica
		c.disk.otherBytes.Store(5 << 19)
		c.corruptNode3()
		c.awaitNode3Rebuilt(old)
	})
}
