package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/rot"
)

// rottenRig is a leader without a cache, whose stored entries are lost after these payloads.
func rottenRig(t *testing.T, change func(*ReplicaConfig)) *rig {
	var kv *rot.KV
	r := newRigWith(t, func(under store.KV) store.KV { kv = rot.Wrap(under); return kv }, func(c *ReplicaConfig) {
		c.CacheBytes = 1
		change(c)
	})
	r.elect()
	for _, p := range []string{"a", "b", "c"} {
		ms, _ := proposals(t, p)
		r.tell(ms...)
		r.tell(ack(only(t, r.run(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
		r.run()
	}
	if n, err := kv.Rot(rigGroup, rot.Entry); n < 3 || err != nil {
		t.Fatalf("%d entries are lost: %v", n, err)
	}
	return r
}

// askForEntries is the answer of a follower that has the first entry of the term, and lacks the others.
func askForEntries(r *rig) *Inbound {
	return inbound(3, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, Term: r.status().Term, Index: 2})
}

// A leader that cannot read the entries a follower needs keeps leading, and sends no snapshot, which
// would fail at the same entries.
func TestCorruptLeaderKeepsLeading(t *testing.T) {
	r := rottenRig(t, func(*ReplicaConfig) {})
	r.tell(askForEntries(r))
	r.run()
	if n := r.counters.SnapshotsAnnounced.Load(); len(r.panics) != 0 || n != 0 {
		t.Fatalf("panics %v, %d snapshots", r.panics, n)
	}
	wantAppend(t, r)
}

// A replica never retires itself, even if all its peers respond: they may be corrupt too.
func TestCorruptReplicaKeepsRunning(t *testing.T) {
	r := rottenRig(t, func(*ReplicaConfig) {})
	r.tell(alive(r, 2), alive(r, 3), &Damaged{&store.DamageError{Group: rigGroup, File: rot.File}})
	r.run()
	if st := r.status(); len(r.panics) != 0 || st.Damage != rot.File || st.Failure != "" || !st.Standing().Corrupt {
		t.Fatalf("panics %v, status %+v", r.panics, st)
	}
	wantAppend(t, r)
}

func TestRepairStatusIsPublished(t *testing.T) {
	r := newRig(t, nil)
	r.run()
	for _, want := range []RepairStatus{{rigGroup, Repairing, rot.File, r.self.log.Generation()}, {rigGroup, RepairStalled, rot.File, r.self.log.Generation()}, {Group: rigGroup}} {
		r.tell(&want)
		if r.run(); r.status().Repair != want.State || r.status().Damage != want.File {
			t.Errorf("after %+v the status is %+v", want, r.status())
		}
	}
}

// A stalled repair of the replica that this one has replaced does not make this one corrupt.
func TestRepairOfReplacedReplicaIsIgnored(t *testing.T) {
	r := newRig(t, nil)
	r.run()
	r.tell(&RepairStatus{rigGroup, RepairStalled, rot.File, r.self.log.Generation() + 1})
	if r.run(); r.status().Repair != NoRepair || r.status().Damage != "" {
		t.Errorf("the status is %+v", r.status())
	}
}

func wantAppend(t *testing.T, r *rig) {
	t.Helper()
	ms, results := proposals(t, "d")
	r.tell(ms...)
	r.tell(ack(only(t, r.run(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.run()
	if !results[0].ended || results[0].Err != nil {
		t.Errorf("an append ended with %+v", results[0])
	}
}

// alive is a response to a heartbeat.
func alive(r *rig, from raftcore.NodeID) *Inbound {
	return inbound(from, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE, Term: r.status().Term})
}
