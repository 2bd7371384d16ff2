package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Awaited is an offset for which [Direct.Await] waits.
type Awaited struct {
	*Led
	Offset raftcore.Offset
}

// Await waits until one of the offsets can be read, a replica or the node stops, or ctx ends.
//
// Deprecated: Use a [PartitionWatch], which also reports the partitions that have changed.
func (d *Direct) Await(ctx context.Context, offsets []Awaited) {
	reply := make(chan error, len(offsets))
	var waits, cancels []dispatch.Routed
	for _, o := range offsets {
		id := o.reader.lastReadWaiterID.Add(1)
		wait := &actors.WaitReadableRequest{ID: id, Offset: o.Offset, WaitForLastStable: !o.Uncommitted, Reply: reply}
		waits = append(waits, dispatch.Routed{Group: o.replica.Group, Msg: wait})
		cancels = append(cancels, dispatch.Routed{Group: o.replica.Group, Msg: &actors.CancelWaitReadable{ID: id}})
	}

	d.deps.Backend.Dispatch(waits...)
	defer d.deps.Backend.Dispatch(cancels...)

	select {
	case <-reply: // If the replica has failed, the caller's next read reports that.
	case <-ctx.Done():
	case <-d.Stopping():
	}
}

// Bounds is like Offsets, but returns only the log start offset and the high watermark.
//
// Deprecated: Use Offsets.
func (l *Led) Bounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	o, err := l.Offsets(ctx)
	return o.LogStart, o.HighWatermark, err
}

// Append is AppendWithOptions without options.
//
// Deprecated: Use AppendWithOptions.
func (l *Led) Append(ctx context.Context, batch []byte) (*Appending, error) {
	return l.AppendWithOptions(ctx, batch, AppendOptions{})
}
