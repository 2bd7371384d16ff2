package records

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node/tracing"
	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	// TracedBatchesMax is how many batches "append --trace" traces. The limit is low because a user
	// inspects only a few traces.
	TracedBatchesMax = 16
	// spanExportTimeout is how long the command waits at exit for its spans to be exported.
	spanExportTimeout = 5 * time.Second
)

// firstBatchesTracer is a client.Tracer that samples the first TracedBatchesMax batches.
type firstBatchesTracer struct {
	tracer        *tracing.Tracer
	tracesStarted atomic.Int64
}

// newTracer returns the tracer for --trace, or nil if that flag is not set.
func (a *appendOptions) newTracer(ctx context.Context) (*firstBatchesTracer, error) {
	if !a.tracingEnabled {
		return nil, nil
	}

	t, err := tracing.New(ctx, tracing.Config{
		Service:      "mrctl",
		Instance:     "mrctl",
		Version:      a.Version,
		Ratio:        1,
		Endpoint:     a.otlpEndpoint,
		RingSpansMax: -1,
	})
	if err != nil {
		return nil, cli.UsageError(err)
	}
	return &firstBatchesTracer{tracer: t}, nil
}

// Start implements client.Tracer.
func (f *firstBatchesTracer) Start(name string, parent trace.Context) *trace.Span {
	if !parent.Valid() && f.tracesStarted.Add(1) > TracedBatchesMax {
		return nil
	}
	return f.tracer.Start(name, parent)
}

// close exports the remaining spans. It does nothing on a nil receiver.
func (f *firstBatchesTracer) close() error {
	if f == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), spanExportTimeout)
	defer cancel()
	return f.tracer.Close(ctx)
}
