package lag

import (
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// replicaConsumerActivity holds the recent fetch positions and traced appends of one replica.
type replicaConsumerActivity struct {
	fetches       fetchTracker
	tracedAppends tracedAppends

	skippableOffsets skippableOffsetRange
}

func consumerActivityOf(h *dispatch.ReplicaHandle) *replicaConsumerActivity {
	if r, ok := h.Readers.Load().(*replicaConsumerActivity); ok {
		return r
	}
	h.Readers.CompareAndSwap(nil, new(replicaConsumerActivity))
	return h.Readers.Load().(*replicaConsumerActivity)
}

// RecordFetch records that a consumer fetches from a replica, starting at the given offset. tracer
// and session may be nil. Later requests in the fetch session count as fetches at the same offset,
// until LeaveFetchSession is called.
func RecordFetch(
	h *dispatch.ReplicaHandle, tracer actors.Tracer, fetcher Fetcher, session *SessionActivity, from raftcore.Offset,
) {
	r := consumerActivityOf(h)
	now := time.Now()
	if f := r.fetches.recordFetch(fetcher, session, from, now); tracer != nil {
		r.tracedAppends.recordFetch(tracer, f, now)
	}
}

// LeaveFetchSession records that a fetch session no longer fetches from a replica.
func LeaveFetchSession(h *dispatch.ReplicaHandle, session *SessionActivity) {
	consumerActivityOf(h).fetches.leaveSession(session)
}

// RecordTracedAppend remembers an append that was sampled for tracing, so that its trace can
// continue when the records are fetched and committed. It does nothing if span is nil.
func RecordTracedAppend(h *dispatch.ReplicaHandle, span *trace.Span, receipt *multiraftv1.Receipt) {
	consumerActivityOf(h).tracedAppends.add(span, receipt, time.Now())
}
