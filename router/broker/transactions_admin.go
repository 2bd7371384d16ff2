package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Producers returns the partition's producers. See partition.LoadProducers for othersMax.
func (l *Led) Producers(ctx context.Context, othersMax int) (producers []partition.ProducerState, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err == nil {
		err = r.withStoreView(func(v store.View, prefix []byte, _ uint64) (err error) {
			producers, err = partition.LoadProducers(v, prefix, othersMax)
			return err
		})
	}
	return producers, toClientError(l.reader.backend, err)
}

// List returns the transactional IDs that filter selects, from all coordinators that this node
// leads. It fails while a coordinator with a replica on this node has no leader, because no node
// would list that coordinator's IDs. See transaction.ListRequest for filter.
func (s *LocalTransactions) List(ctx context.Context, filter func(transaction.Summary) bool) (all []transaction.Summary, err error) {
	if !s.Enabled() {
		return nil, nil
	}
	table := s.backend.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		h, ok := table.Hosted(raftcore.GroupID(p.GetGroupId()))
		if !ok {
			continue
		}
		switch leader := s.backend.Leader(h.Group).Node; leader {
		case 0:
			return nil, reason.Errorf(reason.NoLeader, "cannot list the transactions: the coordinator in Raft group %d has no leader", h.Group)
		case s.backend.Node():
			summaries, err := listCoordinator(ctx, s.sharedDeps, h.Group, filter)
			if err != nil {
				return nil, err
			}
			all = append(all, summaries...)
		}
	}
	return all, nil
}

func listCoordinator(ctx context.Context, d *sharedDeps, g raftcore.GroupID, filter func(transaction.Summary) bool) ([]transaction.Summary, error) {
	return callReplica(ctx, d, g, func(reply func([]transaction.Summary, error)) any {
		return &actors.TransactionRequest{Request: &transaction.ListRequest{Filter: filter, Reply: reply}}
	})
}
