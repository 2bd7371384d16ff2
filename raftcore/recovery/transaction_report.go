package recovery

import (
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// TransactionReport lists the unfinished transactions on one node, as of the end of each replica's
// log. BuildPlan uses it only to predict the aborts, never to decide them.
type TransactionReport struct {
	Coordinated map[raftcore.GroupID][]CoordinatedTransaction `json:"coordinated,omitempty"`
	Open        map[raftcore.GroupID][]OpenTransaction        `json:"open,omitempty"`
	// DeletedPartitions lists the partitions of the topics that can still be undeleted. Unlike Report.Deleted,
	// release 0.4.0 writes and reads it too.
	DeletedPartitions []Partition `json:"deleted_partitions,omitempty"`
}

// TransactionKey identifies a transaction by its transactional ID and its number.
type TransactionKey struct {
	TransactionalID string `json:"id"`
	Term            uint64 `json:"term"`
	Sequence        uint64 `json:"sequence"`
}

// CoordinatedTransaction is a coordinator's state of a transaction that is open or still ending.
type CoordinatedTransaction struct {
	TransactionKey
	Result coordinatorv1.TransactionResult `json:"result,omitempty"`
	// Participants lists the Raft groups that have not confirmed a result.
	Participants []uint64 `json:"participants"`
}

// OpenTransaction is a participant's state of a transaction that has not ended there.
type OpenTransaction struct {
	TransactionKey
	FirstOffset    *int64          `json:"first_offset,omitempty"` // nil without records
	PendingOffsets []PendingOffset `json:"pending_offsets,omitempty"`
}

// PendingOffset is a consumer offset that takes effect only if its transaction commits.
type PendingOffset struct {
	ConsumerGroup  string `json:"consumer_group"`
	TopicID        uint64 `json:"topic"`
	PartitionIndex uint32 `json:"partition"`
	Offset         int64  `json:"offset"`
}

func newTransactionReport() *TransactionReport {
	return &TransactionReport{
		Coordinated: map[raftcore.GroupID][]CoordinatedTransaction{},
		Open:        map[raftcore.GroupID][]OpenTransaction{},
	}
}

func newTransactionKey(id string, n *coordinatorv1.TransactionNumber) TransactionKey {
	return TransactionKey{id, n.GetTerm(), n.GetSequence()}
}

// addReplica adds the replica of Raft group g, whose whole log must have been applied to m.
func (r *TransactionReport) addReplica(g raftcore.GroupID, m stateMachine) {
	switch m := m.(type) {
	case *metadata.StateMachine:
		r.addDeletedTopics(m.State())

	case *partition.StateMachine:
		r.addOpen(g, m.Transactions().AllOpen(), nil)

	case *coordinator.StateMachine:
		pending := map[int64][]PendingOffset{}
		m.ForEachPendingOffset(func(group string, o *coordinatorv1.Committed, p *coordinatorv1.ProducerIdentity) {
			offset := PendingOffset{group, o.GetTopicId(), o.GetPartition(), o.GetOffset()}
			pending[p.GetId()] = append(pending[p.GetId()], offset)
		})
		r.addOpen(g, m.OffsetCommitTransactions().AllOpen(), pending)

		for _, state := range m.Transactions().All() {
			for _, t := range state.GetEnding() {
				r.addCoordinated(g, state.GetId(), t)
			}
			if t := state.GetOpen(); t != nil {
				r.addCoordinated(g, state.GetId(), t)
			}
		}
	}
}

func (r *TransactionReport) addCoordinated(g raftcore.GroupID, id string, t *coordinatorv1.Transaction) {
	key := newTransactionKey(id, t.GetNumber())
	r.Coordinated[g] = append(r.Coordinated[g], CoordinatedTransaction{key, t.GetResult(), t.GetParticipants()})
}

func (r *TransactionReport) addOpen(
	g raftcore.GroupID, open []*coordinatorv1.ParticipantState, pendingByProducer map[int64][]PendingOffset,
) {
	for _, t := range open {
		begin := t.GetCommand()
		r.Open[g] = append(r.Open[g], OpenTransaction{
			TransactionKey: newTransactionKey(begin.GetId(), begin.GetNumber()),
			FirstOffset:    t.FirstOffset,
			PendingOffsets: pendingByProducer[begin.GetProducer().GetId()],
		})
	}
}

func (r *TransactionReport) addDeletedTopics(s *metadata.State) {
	for _, deleted := range s.Deleted() {
		topic := deleted.GetTopic()
		for i, p := range topic.GetPartitions() {
			r.DeletedPartitions = append(r.DeletedPartitions, Partition{
				Group:          raftcore.GroupID(p.GetGroupId()),
				TopicID:        topic.GetTopicId(),
				TopicName:      topic.GetName(),
				PartitionIndex: uint32(i),
			})
		}
	}
}
