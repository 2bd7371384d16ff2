package remote

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
)

// schemasWriter is the state of keepSchemasCurrent. Its zero value makes the next upload due.
type schemasWriter struct {
	written   *registry.State
	writtenAt time.Time
}

// keepSchemasCurrent copies the whole schema registry to the bucket, because a record can carry any ID. Like
// the catalog, an unchanged registry is written again regularly.
//
// Records do not wait for the file. A restore treats the IDs that the file lacks as unknown.
func (m *Monitor) keepSchemasCurrent(ctx context.Context) {
	if m.deps.Config.RegistryState == nil {
		return
	}

	var w schemasWriter
	for wait := pollInterval; async.Sleep(ctx, wait); {
		err := m.updateSchemas(ctx, &w)
		if ctx.Err() != nil {
			return
		}

		wait = pollInterval
		if err != nil {
			w, wait = schemasWriter{}, catalogRetryInterval
		}
		m.recordProblem(&m.schemasProblem, err)
	}
}

func (m *Monitor) updateSchemas(ctx context.Context, w *schemasWriter) error {
	if !m.mayDescribeCluster() {
		*w = schemasWriter{}
		return nil
	}

	state, err := m.deps.Config.RegistryState(access.ContextWithoutCaller(ctx))
	if registry.CodeOf(err) == registry.Unavailable {
		return nil // no problem of the bucket; health reports a partition without a leader
	}
	if err != nil {
		return fmt.Errorf("read the schemas for %s: %w", remoteformat.SchemasName, err)
	}
	if state == nil || state == w.written && time.Since(w.writtenAt) < m.tokenLifetime() {
		return nil
	}

	data, err := remoteformat.EncodeSchemas(state.Export())
	if err != nil {
		return fmt.Errorf("encode %s: %w", remoteformat.SchemasName, err)
	}

	*w = schemasWriter{state, time.Now()}
	return m.putDescription(remoteformat.SchemasName, data)
}
