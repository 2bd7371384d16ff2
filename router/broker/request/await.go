package request

import (
	"cmp"
	"context"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// AwaitTable calls done after each change that Table.NextChange reports, until it returns true.
// AwaitTable returns false if ctx ends or the node begins to stop first.
func (d *Deps) AwaitTable(ctx context.Context, done func(*dispatch.Table) bool) bool {
	for {
		changed := d.Backend.Table().NextChange()
		if done(d.Backend.Table()) {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		case <-d.CallTracker.DrainStartedCtx.Done():
			return false
		}
	}
}

// AwaitMetadata is like AwaitTable, for a condition on this node's metadata.
func (d *Deps) AwaitMetadata(ctx context.Context, done func(*metadata.State) bool) bool {
	return d.AwaitTable(ctx, func(t *dispatch.Table) bool { return done(t.Meta) })
}

// AwaitMetadataIndex waits until the routing table has the metadata log up to an index.
func (d *Deps) AwaitMetadataIndex(ctx context.Context, index raftcore.Index) error {
	if !d.AwaitTable(ctx, func(t *dispatch.Table) bool {
		h, ok := t.Replica(raftcore.MetadataGroup)
		return ok && h.Status.Load() != nil && h.Status.Load().Applied >= index
	}) {
		return cmp.Or(ctx.Err(), flow.ErrStopping())
	}
	return d.Proposer.awaitRouter(ctx)
}
