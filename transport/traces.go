package transport

import (
	"errors"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// TracesPerFrameMax is the maximum number of trace contexts in one frame (batch of Raft messages).
// Further trace contexts are left out, but their Raft messages are still sent.
const TracesPerFrameMax = 256

// attachTraces adds the trace contexts of one Raft message to frame f. There is one context for
// each traced client write in the message. It also ends the send span of each write. No span covers
// the time spent afterwards in gRPC and on the network: a trace shows that time as a gap before the
// receive span.
func attachTraces(f *raftv1.Frame, group uint64, traces []trace.Carried) {
	for _, c := range traces {
		if c.Context.Valid() && len(f.Traces) < TracesPerFrameMax {
			f.Traces = append(f.Traces, &raftv1.TraceContext{
				GroupId:     group,
				Index:       c.Index,
				Traceparent: c.Context.Traceparent(),
			})
		}
		c.Sending.End()
	}
}

// dropErrorByOutcome holds, for each QueueOutcome, the error recorded on the send span of a dropped
// message.
var dropErrorByOutcome = func() (errs [queueOutcomeCount]error) {
	for f := range queueOutcomeCount {
		errs[f] = errors.New("Raft message dropped before sending: " + f.String())
	}
	return errs
}()

func failTraceSpans(traces []trace.Carried, why QueueOutcome) {
	for _, c := range traces {
		c.Sending.Fail(dropErrorByOutcome[why])
		c.Sending.End()
	}
}
