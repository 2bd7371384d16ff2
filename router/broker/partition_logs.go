package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// partitionLogs implements [admin.PartitionLogs] and [mirrors.PartitionLogs] with the fetch path.
type partitionLogs struct{ reader *Reader }

func (p partitionLogs) AwaitLinearizable(ctx context.Context, h *dispatch.ReplicaHandle) error {
	leader := &LeaderPartition{reader: p.reader, replica: h}
	_, err := leader.newLinearizableCursor(ctx)
	return err
}

func (p partitionLogs) WithStoreView(h *dispatch.ReplicaHandle, f func(store.View, []byte, uint64) error) error {
	r := &readCursor{reader: p.reader, replica: h}
	return r.withStoreView(f)
}

func (p partitionLogs) ProposeAndAwaitStored(
	ctx context.Context, h *dispatch.ReplicaHandle, command partition.Command,
) error {
	leader := &LeaderPartition{reader: p.reader, replica: h}
	_, err := leader.proposeAndAwaitStored(ctx, &readCursor{reader: p.reader, ctx: ctx, replica: h}, command)
	return err
}

func (p partitionLogs) DeleteRecords(ctx context.Context, h *dispatch.ReplicaHandle, before raftcore.Offset) error {
	leader := &LeaderPartition{reader: p.reader, replica: h}
	_, err := leader.deleteRecords(ctx, before)
	return err
}
