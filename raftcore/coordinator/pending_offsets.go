package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// This file handles pending offsets: consumer offsets that were committed inside a transaction that
// is still open. Several transactions may commit an offset for the same partition. As in Kafka, the
// offset commit that comes later in the coordinator's log wins, whichever transaction ends first.

// groupPartition is a consumer group and a partition. Together they identify a committed offset.
type groupPartition struct {
	group string
	Partition
}

// pendingOffsets indexes the consumer offsets that were committed inside transactions that are
// still open.
type pendingOffsets struct {
	byGroup      map[string]map[Partition]*coordinatorv1.PendingOffsets
	byProducerID map[int64]map[groupPartition]bool
	count        int
	bytes        int64 // estimated memory
}

func (p *pendingOffsets) entries(at groupPartition) []*coordinatorv1.PendingOffsets_Entry {
	return p.byGroup[at.group][at.Partition].GetEntries()
}

// set replaces the offsets that open transactions have committed for one consumer group and
// partition.
func (p *pendingOffsets) set(at groupPartition, entries []*coordinatorv1.PendingOffsets_Entry) {
	for _, e := range p.entries(at) {
		deleteNested(p.byProducerID, e.GetProducerId(), at)
	}

	p.count += len(entries) - len(p.entries(at))
	p.bytes += pendingMemoryBytes(at.group, entries) - pendingMemoryBytes(at.group, p.entries(at))
	if len(entries) == 0 {
		deleteNested(p.byGroup, at.group, at.Partition)
		return
	}

	setNested(&p.byGroup, at.group, at.Partition, &coordinatorv1.PendingOffsets{Group: at.group, Entries: entries})
	for _, e := range entries {
		setNested(&p.byProducerID, e.GetProducerId(), at, true)
	}
}

func setNested[A, B comparable, V any](m *map[A]map[B]V, a A, b B, v V) {
	if *m == nil {
		*m = map[A]map[B]V{}
	}
	if (*m)[a] == nil {
		(*m)[a] = map[B]V{}
	}
	(*m)[a][b] = v
}

func deleteNested[A, B comparable, V any](m map[A]map[B]V, a A, b B) {
	delete(m[a], b)
	if len(m[a]) == 0 {
		delete(m, a)
	}
}

// partitionsOf returns the partitions for which an open transaction has committed an offset of the
// consumer group. It considers only the partitions in wanted. If wanted is nil, it considers all
// partitions and sorts the result.
func (p *pendingOffsets) partitionsOf(group string, wanted []Partition) []Partition {
	pending := p.byGroup[group]
	switch {
	case len(pending) == 0:
		return nil
	case wanted == nil:
		return slices.SortedFunc(maps.Keys(pending), comparePartitions)
	}
	return slices.DeleteFunc(slices.Clone(wanted), func(w Partition) bool { return pending[w] == nil })
}

// ForEachPendingOffset calls f for every offset that was committed inside a transaction that is
// still open. The offsets are sorted by consumer group, then by partition, then in the order of the
// commits.
func (m *StateMachine) ForEachPendingOffset(
	f func(group string, o *coordinatorv1.Committed, p *coordinatorv1.ProducerIdentity),
) {
	for _, group := range slices.Sorted(maps.Keys(m.pendingOffsets.byGroup)) {
		for _, p := range m.pendingOffsets.partitionsOf(group, nil) {
			for _, e := range m.pendingOffsets.entries(groupPartition{group, p}) {
				f(group, e.GetOffset(), m.offsetCommitTransactions.Open(e.GetProducerId()).GetCommand().GetProducer())
			}
		}
	}
}

// Transactions returns the state of the transactional IDs that this Raft group coordinates.
func (m *StateMachine) Transactions() *transaction.CoordinatorState { return m.transactions }

// OffsetCommitTransactions returns the state of the transactions that commit consumer offsets at
// this coordinator.
func (m *StateMachine) OffsetCommitTransactions() *transaction.ParticipantState {
	return m.offsetCommitTransactions
}

// applyTransactionCommand applies one of the commands that require raftcore.FeatureTransactions.
func (m *StateMachine) applyTransactionCommand(
	c *coordinatorv1.Command, term uint64, now int64, b *store.Batch,
) raftcore.Outcome {
	switch c := c.GetCommand().(type) {
	case *coordinatorv1.Command_Transaction:
		return m.transactions.Apply(c.Transaction, term, now)
	case *coordinatorv1.Command_RecoverTransactions:
		m.transactions.ApplyRecovery(c.RecoverTransactions, now)
		return raftcore.Outcome{}
	case *coordinatorv1.Command_Participant:
		o, effect := m.offsetCommitTransactions.Apply(c.Participant, now, b)
		if effect.Closed != nil {
			m.commitOrAbortPendingOffsets(c.Participant.GetProducer().GetId(), effect.Committed, now, b)
		}
		return o
	case *coordinatorv1.Command_TransactionalCommit:
		return m.applyTransactionalCommit(c.TransactionalCommit, b)
	}
	return raftcore.Outcome{Verdict: raftcore.Invalid}
}

func (m *StateMachine) applyTransactionalCommit(c *coordinatorv1.TransactionalCommit, b *store.Batch) raftcore.Outcome {
	group := c.GetCommit().GetGroup()
	producer := transaction.ProducerOf(c.GetProducer())
	switch {
	case !isValidGroupID(group):
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	case !m.offsetCommitTransactions.Accepts(producer):
		return raftcore.Outcome{Verdict: raftcore.Refused, Value: transaction.ErrTransactionNotOpen}
	}

	// If the command lists a partition several times, only its last offset counts. Iterate backward
	// and skip the earlier ones. Writing them would be costly, because one database value holds the
	// pending offsets of all producers for the partition.
	stored := map[groupPartition]bool{}

	for _, o := range slices.Backward(c.GetCommit().GetOffsets()) {
		at := groupPartition{group, partitionOf(o)}
		if stored[at] {
			continue
		}

		stored[at] = true
		others := slices.DeleteFunc(slices.Clone(m.pendingOffsets.entries(at)),
			func(e *coordinatorv1.PendingOffsets_Entry) bool { return e.GetProducerId() == producer.ID })
		m.storePendingOffsets(at,
			append(others, &coordinatorv1.PendingOffsets_Entry{ProducerId: producer.ID, Offset: o}), b)
	}

	return raftcore.Outcome{}
}

// commitOrAbortPendingOffsets commits or discards the offsets of a producer's transaction.
func (m *StateMachine) commitOrAbortPendingOffsets(producerID int64, commit bool, now int64, b *store.Batch) {
	for _, at := range slices.SortedFunc(maps.Keys(m.pendingOffsets.byProducerID[producerID]),
		func(a, b groupPartition) int {
			return cmp.Or(cmp.Compare(a.group, b.group), comparePartitions(a.Partition, b.Partition))
		}) {
		entries := m.pendingOffsets.entries(at)
		i := slices.IndexFunc(entries, func(e *coordinatorv1.PendingOffsets_Entry) bool {
			return e.GetProducerId() == producerID
		})
		if !commit {
			m.storePendingOffsets(at, slices.Concat(entries[:i], entries[i+1:]), b)
			continue
		}

		m.storeOffset(at.group, entries[i].GetOffset(), now, b)
		m.storePendingOffsets(at, entries[i+1:], b)
	}
}

// storePendingOffsets replaces the offsets that open transactions have committed for one consumer
// group and partition.
func (m *StateMachine) storePendingOffsets(
	at groupPartition, entries []*coordinatorv1.PendingOffsets_Entry, b *store.Batch,
) {
	if len(entries)+len(m.pendingOffsets.entries(at)) == 0 {
		return
	}

	m.pendingOffsets.set(at, entries)
	if len(entries) == 0 {
		b.Delete(pendingOffsetKey(m.keyPrefix, at))
		return
	}
	putProtoMessage(b, pendingOffsetKey(m.keyPrefix, at), m.pendingOffsets.byGroup[at.group][at.Partition])
}

func pendingOffsetKey(prefix []byte, at groupPartition) []byte {
	key := offsetKey(prefix, at.group, at.Partition)
	key[len(prefix)] = pendingOffsetKeySpace
	return key
}

func (m *StateMachine) loadPendingOffsets(key, value []byte) error {
	p := new(coordinatorv1.PendingOffsets)
	if err := decodeStoredMessage(value, p); err != nil {
		return err
	}

	var at groupPartition
	for _, e := range p.GetEntries() {
		at = groupPartition{p.GetGroup(), partitionOf(e.GetOffset())}
		if e.GetOffset() == nil || m.offsetCommitTransactions.Open(e.GetProducerId()) == nil ||
			!slices.Equal(pendingOffsetKey(nil, at)[1:], key) {
			return fmt.Errorf("%w: pending offset %v has an invalid key or no open transaction", ErrCorrupt, e)
		}
	}

	m.pendingOffsets.set(at, p.GetEntries())
	return nil
}
