package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

// newCorruptLeader returns a leader that has committed three payloads and whose stored entries are
// corrupt. Its entry cache is disabled, so it must read them from the store.
func newCorruptLeader(t *testing.T, configure func(*ReplicaConfig)) *fixture {
	var kv *rot.KV
	r := newFixtureWith(t, func(under store.KV) store.KV {
		kv = rot.Wrap(under)
		return kv
	}, func(c *ReplicaConfig) {
		c.CacheBytes = 1
		configure(c)
	})

	r.electAsLeader()
	for _, p := range []string{"a", "b", "c"} {
		ms, _ := newProposals(t, p)
		r.queueForReplica(ms...)
		r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND,
			2)))
		r.runUntilIdle()
	}

	if n, err := kv.CorruptMatchingValues(testGroupID, rot.IsEntryKey); n < 3 || err != nil {
		t.Fatalf("CorruptMatchingValues(all entries) = %d, %v, want at least 3 entries", n, err)
	}
	return r
}

// laggingFollowerAck returns the response of a follower that has only the first entry of the term.
func laggingFollowerAck(r *fixture) *InboundMessages {
	return newInboundMessages(3, &raftv1.Envelope{
		Type:  raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:  r.status().Term,
		Index: 2,
	})
}

// A leader keeps leading even if it cannot read the entries that a follower needs. It sends no
// snapshot, because reading the snapshot would fail at the same entries.
func TestCorruptLeaderKeepsLeading(t *testing.T) {
	r := newCorruptLeader(t, func(*ReplicaConfig) {})
	r.queueForReplica(laggingFollowerAck(r))
	r.runUntilIdle()
	if n := r.counters.SnapshotsAnnounced.Load(); len(r.panics) != 0 || n != 0 {
		t.Fatalf("corrupt leader had panics %v and started %d snapshots, want neither", r.panics, n)
	}
	wantAppendSucceeds(t, r)
}

// A corrupt replica must keep running even if all its peers are up. The peers may be corrupt too,
// so the replica cannot assume that the Raft group would survive without it.
func TestCorruptReplicaKeepsRunning(t *testing.T) {
	r := newCorruptLeader(t, func(*ReplicaConfig) {})
	r.queueForReplica(heartbeatResponse(r, 2), heartbeatResponse(r, 3), &CorruptionDetected{
		&store.CorruptionError{Group: testGroupID, File: rot.CorruptFileName},
	})
	r.runUntilIdle()

	st := r.status()
	if len(r.panics) != 0 || st.Damage != rot.CorruptFileName || st.Failure != "" || !st.Summarize().Corrupt {
		t.Fatalf(
			"after CorruptionDetected, panics = %v, status = %+v, want a running replica that "+
				"reports the corrupt file", r.panics, st)
	}
	wantAppendSucceeds(t, r)
}

func TestRepairStatusIsPublished(t *testing.T) {
	r := newFixture(t, nil)
	r.runUntilIdle()
	for _, want := range []RepairStatus{
		{testGroupID, Repairing, rot.CorruptFileName, r.replicaActor.log.KeyGeneration()},
		{testGroupID, RepairStalled, rot.CorruptFileName, r.replicaActor.log.KeyGeneration()},
		{Group: testGroupID},
	} {
		r.queueForReplica(&want)
		r.runUntilIdle()
		if r.status().Repair != want.State || r.status().Damage != want.File {
			t.Errorf("status after RepairStatus %+v = %+v, want the same repair state and file", want, r.status())
		}
	}
}

// A failed repair of an earlier replica on the same node must not mark the current replica as
// corrupt.
func TestRepairOfReplacedReplicaIsIgnored(t *testing.T) {
	r := newFixture(t, nil)
	r.runUntilIdle()
	r.queueForReplica(&RepairStatus{
		testGroupID, RepairStalled, rot.CorruptFileName, r.replicaActor.log.KeyGeneration() + 1,
	})
	r.runUntilIdle()
	if r.status().Repair != NoRepair || r.status().Damage != "" {
		t.Errorf("status after a RepairStatus of another generation = %+v, want no repair and no corruption",
			r.status())
	}
}

func wantAppendSucceeds(t *testing.T, r *fixture) {
	t.Helper()
	ms, results := newProposals(t, "d")
	r.queueForReplica(ms...)
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()
	if !results[0].completed || results[0].Err != nil {
		t.Errorf("append result = %+v, want success", results[0])
	}
}

func heartbeatResponse(r *fixture, from raftcore.NodeID) *InboundMessages {
	return newInboundMessages(from, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
		Term: r.status().Term,
	})
}
