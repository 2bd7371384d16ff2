package request

import (
	"context"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// AwaitTable calls done whenever the routing table or a known leader has changed, until it returns true.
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
