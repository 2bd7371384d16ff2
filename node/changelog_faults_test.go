package node

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

// A deleted key must not reappear on a node that missed the deletion. The node is down while the
// key is deleted and its tombstone expires. It then catches up on one partition from the Raft log
// and on another from a snapshot, and becomes the leader of both.
func TestCompactedKeyStaysDeletedAfterOutage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// Prevent elections, because one partition must catch up from the Raft log. Only the current
		// leader retains the log entries that a lagging replica needs. A new leader would have to send
		// a snapshot.
		c := newProxiedCluster(t, func(c *proxiedCluster) { c.configureNode = withStableLeaders })
		byLog := newCompactedTestTopic(t, c, "by-log", 3)
		bySnapshot := newCompactedTestTopic(t, c, "by-snapshot", 3)
		forBoth := func(f func(*compactedTestTopic)) {
			f(byLog)
			f(bySnapshot)
		}
		forBoth(func(l *compactedTestTopic) { l.appendKeyValues("deleted=1", "kept=1", "changed=1") })
		forBoth(func(l *compactedTestTopic) { l.awaitCompacted(3) })

		down := raftcore.NodeID(1)
		for down == byLog.leader() || down == bySnapshot.leader() {
			down++
		}

		logGeneration := byLog.mustLoadReplica(down).storageKeyVersion
		snapshotGeneration := bySnapshot.mustLoadReplica(down).storageKeyVersion
		last := c.replicaStatus(down, bySnapshot.group).Last
		c.stopNode(down)
		forBoth(func(l *compactedTestTopic) { l.appendKeyValues("deleted", "changed=2") })
		forBoth(func(l *compactedTestTopic) { l.awaitCompacted(2) })

		// Write 2 MiB so that the stopped node will need a snapshot of this topic. A leader retains log
		// entries for a lagging replica only while they are smaller than a snapshot.
		bySnapshot.appendKeyValues("changed="+strings.Repeat("x", 2<<20), "changed=3")
		bySnapshot.awaitCompacted(2)

		leader := bySnapshot.leader()
		testkit.Eventually(t, "the leader has truncated its log", func() bool {
			return c.replicaStatus(leader, bySnapshot.group).FirstIndex > last+1
		})

		c.startNodes(down)
		forBoth(func(l *compactedTestTopic) { l.awaitCompacted(3) })
		if byLog.mustLoadReplica(down).storageKeyVersion != logGeneration ||
			bySnapshot.mustLoadReplica(down).storageKeyVersion == snapshotGeneration {
			t.Errorf("want a snapshot only of the second partition, got %+v and %+v",
				byLog.mustLoadReplica(down), bySnapshot.mustLoadReplica(down))
		}
		forBoth(func(l *compactedTestTopic) { l.moveLeaderTo(down) })
	})
}

func TestCompactedTopicSurvivesDisasterRecovery(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newProxiedCluster(t, nil)
		l := newCompactedTestTopic(t, c, "t", 3)
		l.appendKeyValues("deleted=1", "kept=1", "changed=1", "deleted", "changed=2")
		l.awaitCompacted(3)
		l.awaitRaftLogTruncation(1)
		c.stopNode(2)
		c.stopNode(3)
		c.recoverOnNode1(func(*recovery.Report) {})
		l.wantCompactedRecordsReadable()
		l.appendKeyValues("kept", "changed=3")
		l.awaitCompacted(1)
	})
}

// awaitRaftLogTruncation waits until a node has truncated its Raft log past the first pack
// (a Raft entry of compacted records).
func (l *compactedTestTopic) awaitRaftLogTruncation(id raftcore.NodeID) {
	l.t.Helper()
	testkit.Eventually(l.t, "the Raft log starts after the pack", func() bool {
		return l.cluster.replicaStatus(id, l.group).FirstIndex > l.mustLoadReplica(id).firstCompactedEntryIndex
	})
}

// TestCompactedTopicEndToEnd runs end-to-end scenarios on compacted topics. The steps share a
// cluster, and each has its own topic.
func TestCompactedTopicEndToEnd(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newProxiedCluster(t, func(c *proxiedCluster) {
			c.configureNode = func(cfg *Config) {
				withStableLeaders(cfg)
				cfg.KV = rot.Wrap(cfg.KV)
			}
		})

		var concurrent sync.WaitGroup
		defer concurrent.Wait()

		for name, test := range map[string]func(*testing.T, *proxiedCluster){ // the order does not matter
			"new replica":           testAddReplicaToCompactedTopic,
			"corrupt pack":          testRepairOfCompactedRecords,
			"undelete and recreate": testUndeleteCompactedTopic,
			"largest batch":         testCompactionOfLargestBatch,
			"idle":                  testIdleTopicIsNotRecompacted,
			"policy delete":         testDeletePolicyStopsCompaction,
			"reader":                testReaderOnCompactedTopic,
			"consumer":              testConsumerOnCompactedTopic,
		} {
			step := func() { testkit.Step(t, name, func(t *testing.T) { test(t, c) }) }
			if isOnRealTime(t) { // only there is each step a subtest that can fail on its own goroutine
				concurrent.Go(step)
			} else {
				step()
			}
		}
	})
}

func testAddReplicaToCompactedTopic(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "new-replica", 1)
	l.appendKeyValues("deleted=1", "kept=1", "deleted", "last=1")
	l.awaitCompacted(1)
	added := l.leader()%3 + 1
	_, err := c.client.AlterReplicas(c.ctx, l.name, 3)
	must(t, err)
	l.awaitCompacted(3)
	testkit.Eventually(t, "the new replicas are voters", func() bool {
		s := c.replicaStatus(added, l.group)
		return len(s.VoterIDs) == 3 && !s.Joint
	})

	// Raft ignores a leadership transfer until the new leader has stored the effect of the last
	// membership change, which is later than the status shows it. Wait for a later write.
	l.appendKeyValues("afterChange=1")
	testkit.Eventually(t, "the new replica has stored the record", func() bool {
		h, ok := c.Nodes[added].core.Table().Replica(l.group)
		return ok && h.Status.StoredBounds().HighWatermark == raftcore.Offset(l.endOffset)
	})
	l.moveLeaderTo(added)
}

func testRepairOfCompactedRecords(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "repair", 3)
	l.appendKeyValues("kept=1", "kept=2")
	l.awaitCompacted(3)
	id := l.leader()
	l.awaitRaftLogTruncation(id)

	before := l.mustLoadReplica(id)
	disk := c.Configs[id].KV.(*rot.KV)
	n, err := disk.CorruptMatchingValues(l.group, rot.MatchEntryAt(before.firstCompactedEntryIndex))
	if n != 1 || err != nil {
		t.Fatalf("CorruptMatchingValues(first compacted entry) = %d, %v, want 1 entry", n, err)
	}

	l.wantCompactedRecordsReadable()
	testkit.Eventually(t, "the pack is repaired", func() bool { return disk.ReportAllCorruption() == 0 })
	if after := l.mustLoadReplica(id); after != before {
		t.Errorf("the replica was not repaired in place: %+v became %+v", before, after)
	}
}

func testUndeleteCompactedTopic(t *testing.T, c *proxiedCluster) {
	old := newCompactedTestTopic(t, c, "recreated", 3)
	old.appendKeyValues("a=1", "b=1", "a=2")
	old.awaitCompacted(3)
	id, err := c.client.DeleteTopic(c.ctx, old.name)
	must(t, err)

	for _, n := range c.Nodes { // the order does not matter
		testkit.Eventually(t, "the topic is deleted", func() bool {
			_, ok := n.core.Table().Meta.Topic(id)
			return !ok
		})
	}

	recreated := newCompactedTestTopic(t, c, old.name, 3)
	recreated.appendKeyValues("b=2", "b=3")
	old.name = "undeleted"
	_, err = c.client.UndeleteTopic(c.ctx, client.Undelete{ID: id, As: old.name})
	must(t, err)
	old.awaitTopicInMetadata()
	old.wantCompactedRecordsReadable()
	old.appendKeyValues("a=3")
	old.awaitCompacted(3)
	recreated.awaitCompacted(3)
	recreated.wantCompactedRecordsReadable()
}

// Compaction must handle a record batch of the maximum size. Compaction copies the batch into a new
// Raft entry and adds its own header, so that entry is larger than any client append.
func testCompactionOfLargestBatch(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "largest", 3)
	value := strings.Repeat("x", appendBytesMax/3)
	changes := []string{"a=" + value, "b=" + value, "c=" + value}
	batch, err := recordbatch.Encode(nil, recordbatch.None, parseKeyValueRecords(changes))
	must(t, err)
	changes[0] = changes[0][:len(changes[0])-(len(batch)-appendBytesMax)]
	l.appendKeyValues(changes...)
	l.awaitCompacted(3)
	if s := l.mustLoadReplica(1); s.PackBytes != appendBytesMax {
		t.Errorf("PackBytes after compacting the largest batch = %d, want %d", s.PackBytes, appendBytesMax)
	}
	l.wantCompactedRecordsReadable()
}

// awaitTwoCompactions gives the cleaner time to compact any partition that is due. It does so by
// creating a new topic with the given name and waiting until that topic has been compacted twice.
func awaitTwoCompactions(t *testing.T, c *proxiedCluster, name string) {
	l := newCompactedTestTopic(t, c, name, 3)
	for range 2 {
		l.appendKeyValues("a=1")
		l.awaitCompacted(3)
	}
}

// An idle partition must not be compacted again and again when its last record is an expired
// tombstone. Such a tombstone stays in the log, because compaction never removes a partition's last
// record.
func testIdleTopicIsNotRecompacted(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "idle", 3)
	l.appendKeyValues("a=1", "a")
	l.awaitCompacted(3)
	before := l.mustLoadReplica(1)
	awaitTwoCompactions(t, c, "idle-control")
	for id := range c.Nodes { // the order does not matter
		testkit.Eventually(t, "the replica is quiesced", func() bool { return c.replicaStatus(id, l.group).Quiet })
	}

	if after := l.mustLoadReplica(1); after != before {
		t.Errorf("an idle partition was compacted again: %+v became %+v", before, after)
	}
}

func testDeletePolicyStopsCompaction(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "to-delete", 3)
	l.appendKeyValues("a=1", "a=2")
	l.awaitCompacted(3)
	conn, err := dialGRPC(t, c.Configs[1].ClientAddr, insecure.NewCredentials())
	must(t, err)
	l.appendKeyValues("a=3", "a=4")
	_, err = multiraftv1.NewAdminServiceClient(conn).AlterTopic(c.ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_Name{Name: l.name},
		Settings: []*multiraftv1.TopicSetting{{Name: "cleanup.policy", Value: new("delete")}},
	})
	must(t, errors.Join(err, conn.Close()))

	// A compaction command from before the cleanup.policy change may still be in flight. Append a
	// record and wait for it: the Raft log applies any such command first.
	l.appendKeyValues("b=1")
	testkit.Eventually(t, "node 1 has stored the append", func() bool {
		return l.mustLoadReplica(1).endOffset == l.endOffset
	})

	before := l.mustLoadReplica(1).CompactionState
	l.appendKeyValues("a=5", "a=6")
	awaitTwoCompactions(t, c, "to-delete-control")
	if after := l.mustLoadReplica(1).CompactionState; after != before {
		t.Errorf("compaction state after cleanup.policy=delete = %+v, want unchanged %+v", after, before)
	}
}
