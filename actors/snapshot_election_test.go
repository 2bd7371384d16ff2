package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// snapshotRecorder is a SnapshotSender that only records the snapshots.
type snapshotRecorder []*SnapshotSource

func (a *snapshotRecorder) SendSnapshot(_ raftcore.NodeID, s *SnapshotSource) { *a = append(*a, s) }

// Raft can request a snapshot in the same Ready that reports an election win. The leader change
// must not cancel that snapshot (simulator seed 8001558).
//
// This happens when a voter acknowledges a delayed message from an earlier term. The acknowledgment
// has index 0, so etcd/raft concludes that the voter's log is empty.
func TestElectionWinKeepsNewSnapshotTransfer(t *testing.T) {
	var sent snapshotRecorder
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) { c.Snapshots = &sent })
	ask := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE, 2)
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE,
		Term: ask.Term,
	}))

	term := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_VOTE, 2).Term
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE,
		Term: term,
	}),
		// The vote and the append response arrive in the same event loop iteration.
		newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, Term: term}))

	r.runUntilIdle()
	if st := r.status(); st.Role != raftcore.Leader || len(sent) != 1 {
		t.Fatalf("after the election, %d snapshots started with status %+v, want 1 from a leader", len(sent), st)
	}
	if sent[0].cancelled.Load() || len(r.replicaActor.outgoingSnapshots.transfers) != 1 {
		t.Error("the election win canceled the snapshot from the same Ready, want the transfer to continue")
	}

	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: term + 1,
	}))
	r.runUntilIdle()
	if !sent[0].cancelled.Load() || len(r.replicaActor.outgoingSnapshots.transfers) != 0 {
		t.Error("snapshot transfer continues after its term ended")
	}
}
