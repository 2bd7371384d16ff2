package tracing

import (
	"sync"

	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	// ringSpansMax is the number of spans that a Ring holds by default. They take about 10 MiB.
	ringSpansMax = 16_384
	// traceSpansMax limits the spans kept for one trace, so that one trace cannot evict all other
	// traces.
	traceSpansMax = 1024
)

// Ring keeps the most recent sampled traces. When it is full, it evicts all spans of the oldest
// trace.
type Ring struct {
	spansMax int

	mu     sync.Mutex
	traces map[[16]byte][]*trace.Span
	// Trace IDs, oldest first; the IDs before oldestTraceIndex belong to evicted traces.
	traceIDsOldestFirst [][16]byte
	oldestTraceIndex    int
	spanCount           int // total number of spans in traces
}

// NewRing returns a ring that holds up to spansMax spans.
func NewRing(spansMax int) *Ring {
	return &Ring{spansMax: spansMax, traces: make(map[[16]byte][]*trace.Span)}
}

func (r *Ring) add(s *trace.Span) {
	r.mu.Lock()
	defer r.mu.Unlock()

	id := s.Context.TraceID
	known, ok := r.traces[id]
	if len(known) >= traceSpansMax {
		return
	}
	if !ok {
		r.traceIDsOldestFirst = append(r.traceIDsOldestFirst, id)
	}

	r.traces[id] = append(known, s)
	for r.spanCount++; r.spanCount > r.spansMax; {
		r.evictOldest()
	}
}

// evictOldest drops the oldest trace. The caller must hold r.mu.
func (r *Ring) evictOldest() {
	oldest := r.traceIDsOldestFirst[r.oldestTraceIndex]
	r.oldestTraceIndex++
	r.spanCount -= len(r.traces[oldest])
	delete(r.traces, oldest)
	if r.oldestTraceIndex*2 > len(r.traceIDsOldestFirst) {
		r.traceIDsOldestFirst = append(r.traceIDsOldestFirst[:0], r.traceIDsOldestFirst[r.oldestTraceIndex:]...)
		r.oldestTraceIndex = 0
	}
}

// Trace returns the spans of a trace, in the order in which they ended.
func (r *Ring) Trace(id [16]byte) []*trace.Span {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*trace.Span(nil), r.traces[id]...)
}
