package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// fullyCompactedMachine is a state machine that is compacted up to its high watermark.
type fullyCompactedMachine struct{ Machine }

func (m fullyCompactedMachine) Summary() (s partition.Summary) {
	_, s.CleanEnd = m.Bounds()
	return s
}

func (fullyCompactedMachine) KeepEntry(*partition.Recent, raftcore.Position, []byte) {}

func (fullyCompactedMachine) Publish(*partition.Recent) int { return 0 }

func (fullyCompactedMachine) HasTombstonesToExpire() bool { return false }

func (fullyCompactedMachine) RangesWithoutUncompactedRecords(store.View, store.IndexRange) ([]store.IndexRange, error) {
	return nil, nil
}

func (fullyCompactedMachine) TakeEntriesToRetain() store.RetainedEntries {
	return store.RetainedEntries{}
}

type compactedOffsetRecorder struct {
	readEndOffsetResult
	compactedUpTo raftcore.Offset
}

func (c *compactedOffsetRecorder) OnPartitionSummary(s partition.Summary, _ uint64) {
	c.compactedUpTo = s.CleanEnd
}

// A linearizable read must return the latest offset up to which the partition is compacted
// (CleanEnd). This must hold even if an entry advances that offset in the same event loop iteration
// that completes the read.
func TestLinearizableReadHasCompactedOffset(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	r.replicaActor.setStateMachine(fullyCompactedMachine{r.replicaActor.stateMachine})
	proposals, _ := newProposals(t, "a")
	r.queueForReplica(proposals...)

	ack := newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2))
	read := &compactedOffsetRecorder{}
	r.queueForReplica(&ReadEndOffset{read})
	beat := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, 2)
	r.queueForReplica(ack, newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
		Term:    beat.Term,
		Context: beat.Context,
	}))

	r.runUntilIdle()
	if read.compactedUpTo != 1 {
		t.Errorf("ReadEndOffset = %+v, want compacted offset 1", read)
	}
}
