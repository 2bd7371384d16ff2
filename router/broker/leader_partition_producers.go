package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// Producers returns the state of the partition's producers. It includes every producer that has
// records in an open transaction, and at most othersMax other producers.
func (l *LeaderPartition) Producers(
	ctx context.Context, othersMax int,
) (producers []partition.ProducerState, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err != nil {
		return nil, request.ClientError(l.reader.deps.Backend, err)
	}
	return r.loadProducers(othersMax)
}

// Producers is like LeaderPartition.Producers, but reports what the follower has applied so far.
func (f *Follower) Producers(ctx context.Context, othersMax int) ([]partition.ProducerState, error) {
	r := readCursor{reader: f.localReader.reader, ctx: ctx, replica: f.localReader.replica}
	return r.loadProducers(othersMax)
}

func (r *readCursor) loadProducers(othersMax int) (producers []partition.ProducerState, err error) {
	err = r.withStoreView(func(v store.View, prefix []byte, _ uint64) (err error) {
		producers, err = partition.LoadProducers(v, prefix, othersMax)
		return err
	})
	return producers, request.ClientError(r.reader.deps.Backend, err)
}

// OpenTransactions returns the transactions that are open in the partition.
func (l *LeaderPartition) OpenTransactions(ctx context.Context) (open *transaction.ParticipantState, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err == nil {
		err = r.withStoreView(func(v store.View, prefix []byte, _ uint64) (err error) {
			open, err = partition.LoadTransactions(v, prefix)
			return err
		})
	}
	return open, request.ClientError(l.reader.deps.Backend, err)
}
