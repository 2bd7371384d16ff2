package tracing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/multiraftd/multiraftd/proto/trace"
)

// rareOpsTracedPerSecondMax limits the tracing of rare operations, such as elections. When 10,000
// Raft groups lose their leader together, an operator needs a few traces, not 10,000.
const rareOpsTracedPerSecondMax = 20

// rareOperationSpanNames lists the spans of rare operations. They are sampled regardless of the
// sampling ratio, up to a rate limit.
var rareOperationSpanNames = map[string]bool{
	trace.SpanElection:   true,
	trace.SpanMembership: true,
	trace.SpanMove:       true,
	trace.SpanSnapshot:   true,
	trace.SpanTransfer:   true,
}

// Config configures sampling and export.
type Config struct {
	// Service, Instance and Version identify the process in exported spans.
	Service, Instance, Version string
	// Node is the node ID, or 0 if the process is not a node.
	Node uint64
	// Ratio is the sampling ratio, from 0 to 1, for appends that have no trace context.
	Ratio float64
	// Headers makes the node look for trace contexts in record headers. The node does that anyway
	// if Ratio is above 0 or an exporter is configured.
	Headers bool
	// Endpoint is the OTLP collector: a URL, or host:port for plaintext. The default comes from
	// OTEL_EXPORTER_OTLP_TRACES_ENDPOINT or OTEL_EXPORTER_OTLP_ENDPOINT. Without an endpoint,
	// nothing is exported. OTEL_EXPORTER_OTLP_PROTOCOL selects the protocol; by default port 4318
	// uses HTTP and any other port uses gRPC.
	Endpoint string
	// Exporter, if set, receives the spans instead of an OTLP collector.
	Exporter sdktrace.SpanExporter
	// RingSpansMax is the number of recent spans kept in memory. The default is 16384, and a
	// negative value keeps none.
	RingSpansMax int
}

// Tracer samples, stores and exports spans. Every package that creates spans declares its own
// Tracer interface, and this type implements them all. It is safe for concurrent use.
type Tracer struct {
	sampleThreshold    uint64 // a trace is sampled if a random uint64 is below this value
	sampleAll          bool
	readsRecordHeaders bool
	recentTraces       *Ring
	exporter           *exporter // nil if export is disabled
	// These fields rate-limit the tracing of rare operations, such as elections.
	// rateLimitWindowSecond is the current one-second window, and rareOpsThisSecond counts the
	// operations in it.
	rateLimitWindowSecond, rareOpsThisSecond atomic.Int64
}

// New returns a tracer. It does not connect to the collector yet.
func New(ctx context.Context, c Config) (*Tracer, error) {
	if c.Ratio < 0 || c.Ratio > 1 || c.Ratio != c.Ratio {
		return nil, fmt.Errorf("trace sampling ratio %v is not between 0 and 1", c.Ratio)
	}
	if err := CheckEndpoint(c.Endpoint); err != nil {
		return nil, fmt.Errorf("invalid OTLP endpoint %q: %w", c.Endpoint, err)
	}

	t := &Tracer{sampleAll: c.Ratio == 1, readsRecordHeaders: c.Headers}
	if !t.sampleAll {
		t.sampleThreshold = uint64(math.Ldexp(c.Ratio, 64))
	}
	if c.RingSpansMax >= 0 {
		t.recentTraces = NewRing(cmp.Or(c.RingSpansMax, ringSpansMax))
	}

	var err error
	t.exporter, err = newExporter(ctx, c)
	return t, err
}

// Start starts a child span of parent. If parent is not valid, Start begins a new trace, or returns
// nil if the sampler does not select that trace.
func (t *Tracer) Start(name string, parent trace.Context) *trace.Span {
	at := trace.Context{TraceID: parent.TraceID}
	if !parent.Valid() {
		if !t.shouldSample(name) {
			return nil
		}
		putLittleEndian(at.TraceID[:8], rand.Uint64())
		putLittleEndian(at.TraceID[8:], rand.Uint64()|1) // an all-zero trace ID is invalid
	}

	putLittleEndian(at.SpanID[:], rand.Uint64()|1)
	return trace.New(name, at, parent.SpanID, time.Now(), t)
}

func putLittleEndian(to []byte, v uint64) {
	for i := range to {
		to[i] = byte(v >> (8 * i))
	}
}

func (t *Tracer) shouldSample(name string) bool {
	switch {
	case rareOperationSpanNames[name]:
		return t.sampleRareOperation(time.Now().Unix())
	case t.sampleAll:
		return true
	default:
		return t.sampleThreshold > 0 && rand.Uint64() < t.sampleThreshold
	}
}

// sampleRareOperation reports whether to trace a rare operation, such as an election. It admits
// rareOpsTracedPerSecondMax operations per second; now is in Unix seconds. A race at the start of a
// second may admit one extra trace.
func (t *Tracer) sampleRareOperation(now int64) bool {
	if last := t.rateLimitWindowSecond.Load(); last != now && t.rateLimitWindowSecond.CompareAndSwap(last, now) {
		t.rareOpsThisSecond.Store(0)
	}
	return t.rareOpsThisSecond.Add(1) <= rareOpsTracedPerSecondMax
}

// Ended implements trace.Sink.
func (t *Tracer) Ended(s *trace.Span) {
	if s.Over.IsZero() {
		s.Over = time.Now()
	}
	if t.recentTraces != nil {
		t.recentTraces.add(s)
	}
	if t.exporter != nil {
		t.exporter.exportSpan(s)
	}
}

// Samples reports whether any form of tracing is enabled. If none is, the caller need not look for
// trace contexts in record headers.
func (t *Tracer) Samples() bool {
	return t.readsRecordHeaders || t.exporter != nil || t.sampleAll || t.sampleThreshold > 0
}

// Trace returns the spans of a trace that are still in the ring, in the order in which they ended.
func (t *Tracer) Trace(id [16]byte) []*trace.Span {
	if t.recentTraces == nil {
		return nil
	}
	return t.recentTraces.Trace(id)
}

// ErrNotExported is returned by Close if some spans could not be exported.
var ErrNotExported = errors.New("some trace spans were not exported")

// Close exports the remaining spans, waiting at most until ctx is done.
func (t *Tracer) Close(ctx context.Context) error {
	if t == nil || t.exporter == nil {
		return nil
	}
	if err := t.exporter.provider.Shutdown(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotExported, err)
	}
	return nil
}
