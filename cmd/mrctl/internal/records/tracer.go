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
	// TracedBatchesMax is how many batches "append --trace" samples. A few traces are enough to
	// inspect.
	TracedBatchesMax = 16
	// exportTimeout is how long the command waits at exit for its spans to be exported.
	exportTimeout = 5 * time.Second
)

// batchSampler is a client.Tracer that samples the first TracedBatchesMax batches.
type batchSampler struct {
	tracer        *tracing.Tracer
	tracesStarted atomic.Int64
}

// newTracer returns the sampler for --trace, or nil if that flag is not set.
func (a *appendOptions) newTracer(ctx context.Context) (*batchSampler, error) {
	if !a.traceBatches {
		return nil, nil
	}
	t, err := tracing.New(ctx, tracing.Config{Service: "mrctl", Instance: "mrctl", Version: a.Version, Ratio: 1, Endpoint: a.otlpEndpoint, RingSpansMax: -1})
	if err != nil {
		return nil, cli.UsageError(err)
	}
	return &batchSampler{tracer: t}, nil
}

// Start implements client.Tracer.
func (f *batchSampler) Start(name string, parent trace.Context) *trace.Span {
	if !parent.Valid() && f.tracesStarted.Add(1) > TracedBatchesMax {
		return nil
	}
	return f.tracer.Start(name, parent)
}

// close exports the remaining spans. It does nothing on a nil receiver.
func (f *batchSampler) close() error {
	if f == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), exportTimeout)
	defer cancel()
	return f.tracer.Close(ctx)
}
