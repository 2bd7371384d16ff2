package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// proxiedCluster is a three-node cluster for tests that stop and restart node 3. Peer traffic to
// node 3 passes through a faultProxy.
type proxiedCluster struct {
	*testCluster
	t      *testing.T
	ctx    context.Context
	proxy  *faultProxy
	client *client.Client
	// disks holds each node's in-memory file system. A node's Pebble store is reopened on that file
	// system at each start. Tests on the fake clock do not use it.
	disks        map[raftcore.NodeID]vfs.FS
	kvs          map[raftcore.NodeID]store.KV
	storeOptions disk.PebbleOptions
	// realDiskDir, if set, replaces disks. With the race detector, Pebble's in-memory file system changes
	// each byte after writing it, which is so slow that a write of 8 MiB can count as a stalled disk.
	realDiskDir string
	// configureNode is called before each start of a node. It may wrap the store.
	configureNode func(*Config)
}

func newProxiedCluster(t *testing.T, change func(*proxiedCluster)) *proxiedCluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	a := &proxiedCluster{
		t:             t,
		ctx:           ctx,
		disks:         map[raftcore.NodeID]vfs.FS{},
		kvs:           map[raftcore.NodeID]store.KV{},
		configureNode: func(*Config) {},
	}

	if change != nil {
		change(a)
	}

	configs := clusterConfigs(t, 3, func(cfg *Config) {
		if cfg.ID == 3 {
			a.proxy = newFaultProxy(t, cfg.PeerAddr)
			cfg.Bootstrap[3] = a.proxy.Addr()
		}
		cfg.AdvertisePeer = cfg.Bootstrap[cfg.ID]
		cfg.retentionCheckTicks = ticksPerElectionTimeout
		a.disks[cfg.ID] = vfs.NewMem()
	})

	a.testCluster = testkit.NewCluster(t, configs, Start)
	t.Cleanup(func() {
		for id := range a.Nodes {
			a.stopNode(id)
		}
	})

	a.startNodes(1, 2, 3)
	a.client = openClient(t, client.Config{Addrs: clientAddrs(a.testCluster)[:2]})
	for _, n := range a.Nodes {
		must(t, n.Ready(ctx))
	}
	return a
}

// startNodes opens the stores of nodes and starts them, without waiting until they are ready.
func (a *proxiedCluster) startNodes(ids ...raftcore.NodeID) {
	a.t.Helper()
	for _, id := range ids {
		kv := a.openStore(id)
		cfg := a.Configs[id]
		cfg.KV = kv
		a.kvs[id] = kv
		a.configureNode(&cfg)
		a.Configs[id] = cfg
	}
	a.StartWithoutWaiting(ids...)
}

// openStore opens or reopens a node's store. It uses Pebble only on real time, because Pebble keeps
// channels in process-wide pools, and a channel cannot leave its synctest bubble.
func (a *proxiedCluster) openStore(id raftcore.NodeID) store.KV {
	a.t.Helper()
	if !isOnRealTime(a.t) {
		if kv := a.kvs[id]; kv != nil {
			return kv
		}
		return nopCloseKV{store.NewMem()}
	}

	options := a.storeOptions
	options.Dir = "store"
	options.FS = a.disks[id]
	if a.realDiskDir != "" {
		options.Dir, options.FS = filepath.Join(a.realDiskDir, fmt.Sprint(id)), vfs.Default
	}
	options.OnFatal = func(err error) { a.t.Errorf("store of node %d failed: %v", id, err) }

	kv, err := disk.OpenPebble(options)
	must(a.t, err)
	return kv
}

func (a *proxiedCluster) stopNode(id raftcore.NodeID) {
	a.t.Helper()
	a.Stop(id)
	must(a.t, a.kvs[id].Close())
}

func (a *proxiedCluster) replicaStatus(id raftcore.NodeID, g raftcore.GroupID) *actors.Status {
	if n := a.Nodes[id]; n != nil {
		if h, ok := n.core.Table().Replica(g); ok && h.Status.Load() != nil {
			return h.Status.Load()
		}
	}
	return &actors.Status{}
}

// raftGroupOf returns the Raft group of a topic's first partition.
func (a *proxiedCluster) raftGroupOf(topic string) raftcore.GroupID {
	a.t.Helper()
	desc, err := a.client.Describe(a.ctx, topic, false)
	must(a.t, err)
	return raftcore.GroupID(desc.GetPartitions()[0].GetGroupId())
}

// recordValue returns the deterministic, incompressible value of record i.
func recordValue(i, bytes int) []byte {
	v := make([]byte, bytes)
	rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), 7}).Read(v) // ChaCha8.Read never fails
	return append(fmt.Appendf(nil, "record %d ", i), v...)
}

// appendRecords appends the records numbered first to last-1 to a topic. bytes is the size of each
// record's random payload.
func (a *proxiedCluster) appendRecords(topic string, first, last, bytes int) {
	a.t.Helper()

	// Tests count on many Raft entries, and default batches would grow.
	p, err := a.client.NewProducer(a.ctx, topic, client.ProducerConfig{BatchBytes: 256 << 10})
	must(a.t, err)
	for i := first; i < last; i++ {
		_, err := p.Append(a.ctx, 0, client.Record{Value: recordValue(i, bytes)})
		must(a.t, err)
	}
	must(a.t, p.Close(a.ctx))
}

// createTopicNeedingSnapshot creates a topic whose replica on node 3 needs a snapshot. It stops
// node 3 and appends until retention has deleted the records that node 3 needs next. About 12 MiB
// are retained. It returns the Raft group and the number of records appended.
func (a *proxiedCluster) createTopicNeedingSnapshot(topic string) (g raftcore.GroupID, records int) {
	a.t.Helper()
	const recordBytes, total = 64 << 10, 400
	_, ready, err := a.client.CreateTopicOf(a.ctx, client.NewRequestID(), client.NewTopic{
		Name: topic, Partitions: 1, Replicas: 3, Retention: client.Retention{Bytes: 12 << 20},
	})
	if err != nil || !ready {
		a.t.Fatalf("CreateTopicOf(%q) = ready %v, %v, want a ready topic", topic, ready, err)
	}

	g = a.raftGroupOf(topic)
	a.appendRecords(topic, 0, 20, recordBytes)
	testkit.Eventually(a.t, "node 3 has the first records", func() bool {
		h, ok := a.Nodes[3].core.Table().Replica(g)
		return ok && h.Status.StoredBounds().HighWatermark == 20 && a.replicaStatus(3, g).HighWatermark == 20
	})

	last := a.replicaStatus(3, g).Last
	a.stopNode(3)
	a.appendRecords(topic, 20, total, recordBytes)
	testkit.Eventually(a.t, "nodes 1 and 2 have truncated the entries that node 3 needs", func() bool {
		return a.replicaStatus(1, g).FirstIndex > last+1 && a.replicaStatus(2, g).FirstIndex > last+1
	})
	return g, total
}

// restartNode3AndCatchUp starts node 3 and waits until its replica matches that of node 1.
func (a *proxiedCluster) restartNode3AndCatchUp(g raftcore.GroupID) {
	a.t.Helper()
	a.startNodes(3)
	testkit.Eventually(a.t, "node 3 has caught up", func() bool { return a.isNode3CaughtUp(g) })
}

func (a *proxiedCluster) isNode3CaughtUp(g raftcore.GroupID) bool {
	one := a.replicaStatus(1, g)
	three := a.replicaStatus(3, g)
	return one.Applied > 0 && one.Applied == three.Applied && one.Hash == three.Hash &&
		one.LogStart == three.LogStart && one.HighWatermark == three.HighWatermark
}

// readOffsetRangeFromStore reads all records of a Raft group from one consistent view of a node's
// store, and returns the log start offset and high watermark.
func (a *proxiedCluster) readOffsetRangeFromStore(
	id raftcore.NodeID, g raftcore.GroupID,
) (start, high raftcore.Offset) {
	v, err := a.kvs[id].View()
	if err != nil {
		a.t.Error(err)
		return 0, 0
	}
	defer func() {
		if err := v.Close(); err != nil {
			a.t.Error(err)
		}
	}()

	gen, err := store.CurrentKeyGeneration(v, g)
	if err != nil {
		a.t.Error(err)
		return 0, 0
	}

	prefix := store.StateMachineKeyPrefix(g, gen)
	start, high, err = partition.ReadBounds(v, prefix)
	if err != nil {
		a.t.Error(err)
	}

	source := partition.NewEntrySource(v, g, gen)
	for next := start; next < high; {
		chunk, err := partition.Read(v, prefix, source, next, partition.ReadOptions{MaxBytes: 1 << 20})
		if err != nil || chunk.Next <= next {
			a.t.Errorf("generation %d, offsets [%d, %d): Read(offset %d) failed or did not advance: %v",
				gen, start, high, next, err)
			return start, high
		}
		next = chunk.Next
	}

	return start, high
}

func TestSnapshotCatchesUpLaggingFollower(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, row := range map[string]struct{ cuts, flips int32 }{
		"undisturbed":                {},
		"with the wire cut 20 times": {cuts: 20},
		"with bits flipped":          {flips: 3},
	} {
		t.Run(name, func(t *testing.T) {
			// The cases run one at a time, because each needs almost 1 GiB with the race detector.
			testkit.WithFakeClock(t, func(t *testing.T) {
				a := newProxiedCluster(t, nil)
				g, records := a.createTopicNeedingSnapshot("t")
				a.proxy.disconnectsToInject.Store(row.cuts)
				a.proxy.bitFlipsToInject.Store(row.flips)
				a.restartNode3AndCatchUp(g)

				start, high := a.readOffsetRangeFromStore(3, g)
				if start == 0 || int(high) != records {
					t.Fatalf("node 3 stores offsets [%d, %d), want a start above 0 and end %d", start, high, records)
				}

				c := &a.Nodes[3].counters.actors
				if c.SnapshotsInstalled.Load() == 0 {
					t.Fatal("node 3 installed no snapshot while catching up, want at least 1")
				}

				resumed := a.Nodes[1].peerTransport.Counters().SnapshotStreamsResumed.Load() +
					a.Nodes[2].peerTransport.Counters().SnapshotStreamsResumed.Load()
				if row.cuts+row.flips > 0 && resumed < uint64(row.cuts+row.flips)/2 {
					t.Fatalf("%d snapshot streams were resumed, want at least %d", resumed, (row.cuts+row.flips)/2)
				}
				if c.ChunksRefused.Load() == 0 && row.flips > 0 {
					t.Fatalf("no snapshot chunk was rejected after %d bit flips, want at least 1", row.flips)
				}
				if left := a.proxy.disconnectsToInject.Load(); left != 0 {
					t.Fatalf("the proxy did not inject %d of %d disconnects", left, row.cuts)
				}
				if left := a.proxy.bitFlipsToInject.Load(); left != 0 {
					t.Fatalf("the proxy did not inject %d of %d bit flips", left, row.flips)
				}

				t.Logf("%d streams resumed, %d chunks, %d refused, %d begun, %d installed",
					resumed, c.SnapshotChunks.Load(), c.ChunksRefused.Load(), c.SnapshotsBegun.Load(),
					c.SnapshotsInstalled.Load())
				a.appendRecords("t", records, records+10, 10)
				testkit.Eventually(a.t, "node 3 catches up", func() bool {
					return a.isNode3CaughtUp(g) && a.replicaStatus(3, g).HighWatermark == raftcore.Offset(records+10)
				})
			})
		})
	}
}

func TestSnapshotDoesNotBlockOtherRaftGroups(t *testing.T) {
	testkit.SkipUnlessLong(t, "needs spare CPU during a rate-limited snapshot")
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newProxiedCluster(t, func(a *proxiedCluster) {
			a.configureNode = func(cfg *Config) { cfg.SnapshotBytesPerSecond = 3 << 20 }
		})
		_, _, err := a.client.CreateTopic(a.ctx, "other", 1, 3)
		must(t, err)

		other := a.raftGroupOf("other")
		g, _ := a.createTopicNeedingSnapshot("t")
		a.startNodes(3)
		c := &a.Nodes[3].counters.actors
		testkit.Eventually(a.t, "the snapshot arrives", func() bool { return c.SnapshotChunks.Load() > 0 })

		terms := [2]uint64{a.replicaStatus(1, g).Term, a.replicaStatus(1, other).Term}
		began := time.Now()
		appended := 0
		slowest := time.Duration(0)
		followed := raftcore.Index(0)
		first := a.replicaStatus(3, other).Applied

		for c.SnapshotsInstalled.Load() == 0 {
			one := time.Now()
			_, err := a.client.AppendOnce(a.ctx, "other", 0, client.Record{Value: []byte("x")})
			must(t, err)
			slowest = max(slowest, time.Since(one))
			appended++
			testkit.AdvanceClock(t, 10*time.Millisecond)
			followed = a.replicaStatus(3, other).Applied - first
		}

		t.Logf("%d appends to another group acknowledged in the %v of the snapshot, the slowest in %v; "+
			"node 3 applied %d entries of it", appended, time.Since(began), slowest, followed)
		if appended < 100 || followed < 50 {
			t.Errorf("during the snapshot, another group acknowledged %d appends and node 3 applied %d, "+
				"want at least 100 and 50", appended, followed)
		}
		if now := [2]uint64{a.replicaStatus(1, g).Term, a.replicaStatus(1, other).Term}; now != terms {
			t.Errorf("got terms %v, want %v: a follower missed heartbeats", now, terms)
		}

		testkit.Eventually(a.t, "node 3 has caught up", func() bool {
			return a.isNode3CaughtUp(g) && a.isNode3CaughtUp(other)
		})
	})
}

func TestSnapshotInstallIsAtomicForReaders(t *testing.T) {
	// This test runs on real time, because a busy reader races with Pebble's writes.
	testkit.Integration(t)
	t.Parallel()
	a := newProxiedCluster(t, nil)
	g, records := a.createTopicNeedingSnapshot("t")

	// Hold the snapshot back until the reader has seen the old state.
	gate := make(chan struct{})
	releaseSnapshot := sync.OnceFunc(func() { close(gate) })
	defer releaseSnapshot()

	a.proxy.unblockSnapshots.Store(&gate)
	a.startNodes(3)

	stop := make(chan struct{})
	var reads atomic.Int32
	var reader sync.WaitGroup
	old, replaced := 0, 0
	reader.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				start, high := a.readOffsetRangeFromStore(3, g)
				switch {
				case start == 0 && high == 20:
					old++
				case start > 0 && int(high) == records:
					replaced++
				default:
					t.Errorf(
						"read offsets [%d, %d) during the snapshot install, want [0, "+
							"20) or a start above 0 and end %d", start, high, records)
				}
				reads.Add(1)
			}
		}
	})

	testkit.Eventually(t, "a full read has run before the snapshot install", func() bool { return reads.Load() > 0 })
	releaseSnapshot()

	testkit.Eventually(a.t, "node 3 has caught up", func() bool { return a.isNode3CaughtUp(g) })
	before := reads.Load()
	testkit.Eventually(t, "a full read has run after the snapshot install", func() bool {
		return reads.Load() >= before+2
	})
	close(stop)
	reader.Wait()
	t.Logf("%d reads of the old image, %d of the new", old, replaced)
	if old == 0 || replaced == 0 {
		t.Errorf("%d reads saw the state before the snapshot and %d after it, want at least 1 of each", old, replaced)
	}
}

func TestSnapshotCatchesUpMetadataReplica(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newProxiedCluster(t, func(a *proxiedCluster) {
			a.configureNode = func(cfg *Config) {
				cfg.metadataLogRetention = actors.LogRetention{Entries: 10,
					Bytes: 1 << 20}
			}
		})
		a.stopNode(3)
		for i := range 24 {
			_, _, err := a.client.CreateTopic(a.ctx, fmt.Sprint("topic", i), 1, 3)
			must(t, err)
		}

		if first := a.replicaStatus(1, raftcore.MetadataGroup).FirstIndex; first < 12 {
			t.Fatalf("first index of the metadata log = %d, want at least 12", first)
		}

		a.startNodes(3)
		testkit.Eventually(a.t, "node 3 knows all topics", func() bool {
			return a.Nodes[3].core.Table().Meta.TopicCount() == 24 && a.isNode3CaughtUp(raftcore.MetadataGroup)
		})
		if n := a.Nodes[3].counters.actors.SnapshotsInstalled.Load(); n == 0 {
			t.Fatal("node 3 installed no snapshot while catching up, want at least 1")
		}

		must(t, a.Nodes[3].Ready(a.ctx))
		a.stopNode(3)
		a.startNodes(3)
		must(t, a.Nodes[3].Ready(a.ctx))
		if n := a.Nodes[3].core.Table().Meta.TopicCount(); n != 24 {
			t.Fatalf("node 3 has %d topics after a restart, want 24", n)
		}
	})
}
