package broker

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
)

// proposer sends proposals and ReadIndex requests to the replicas on this node and waits for the
// results.
type proposer struct {
	cfg       *Config
	core      Backend
	calls     *flow.CallTracker
	admission *flow.Admission
}

// propose admits a payload, sends it to a local replica and waits for the result. If ctx ends
// first, the payload may still be committed, and its admission capacity stays reserved until the
// replica is done with it.
func (s *proposer) propose(ctx context.Context, h *dispatch.Hosted, payload []byte) (actors.ProposeResult, error) {
	result := make(flow.ResultChan, 1)
	p := &flow.Proposal{Receiver: result, Hosted: h}
	s.prepare(p, payload, 0)
	if err := s.admitAndSend(p, SpanOf(ctx)); err != nil {
		return actors.ProposeResult{}, err
	}
	return s.awaitResult(ctx, result)
}

// prepare sets the payload of a proposal. firstSentAgo is how many milliseconds ago the client
// first sent a retried payload, or 0.
func (s *proposer) prepare(p *flow.Proposal, payload []byte, firstSentAgo int64) {
	p.NodeAdmission, p.Bytes = s.admission, int64(len(payload))
	p.Msg.Payload, p.Msg.Reply, p.Msg.FirstSentAgoMillis = payload, p, firstSentAgo
}

// admitAndSend admits a prepared proposal and sends it to its replica, without waiting for the
// result.
func (s *proposer) admitAndSend(p *flow.Proposal, span *trace.Span) error {
	p.Msg.AdmittedAtNanos, p.Msg.WaitSpan = s.cfg.Counters.Now(), s.startDispatchSpan(span)
	if err := p.Admit(time.Now()); err != nil {
		return err
	}
	// Metadata commands bypass the queue that throttles appends to the disk's speed, because they
	// are small and other work waits for them.
	if p.Hosted.Group == raftcore.MetadataGroup {
		s.core.Dispatch(dispatch.Routed{Group: p.Hosted.Group, Msg: &p.Msg})
	} else {
		s.admission.Send(p)
	}
	return nil
}

// awaitResult waits for the result of a proposal that was already sent to its replica.
func (s *proposer) awaitResult(ctx context.Context, result flow.ResultChan) (actors.ProposeResult, error) {
	select {
	case res := <-result:
		return res, res.Err
	case <-ctx.Done():
		return actors.ProposeResult{}, ctx.Err()
	case <-s.calls.DrainEnded.Done():
		return actors.ProposeResult{}, actors.ErrOutcomeUnknown
	}
}

// proposeCommand proposes a command to the local metadata replica and returns the state machine's
// outcome.
func (s *proposer) proposeCommand(ctx context.Context, h *dispatch.Hosted, c *metav1.Command) (raftcore.Outcome, error) {
	payload, err := proto.Marshal(c)
	if err != nil {
		return raftcore.Outcome{}, reason.InvalidField("request", "%v", err)
	}
	res, err := s.propose(ctx, h, payload)
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, outcomeError(res.Outcome)
	}
	return res.Outcome, nil
}

// logBounds is the result of an actors.ReadEnd request: the log start offset, the high watermark
// and the leader's term, or an error.
type logBounds struct {
	start, highWatermark raftcore.Offset
	term                 uint64
	err                  error
}

// boundsReply delivers log bounds to the waiting call.
type boundsReply chan logBounds

// ReadEnd implements actors.ReadEndReply.
func (a boundsReply) ReadEnd(start, high raftcore.Offset, term uint64, err error) {
	select {
	case a <- logBounds{start, high, term, err}:
	default: // drop a duplicate reply instead of blocking the replica
	}
}

// readIndexBounds asks the local leader of each Raft group for its linearizable log bounds, and
// returns the results in the order of groups. If renew is true, the leaders also reload their topic
// settings.
func (s *proposer) readIndexBounds(ctx context.Context, renew bool, groups ...raftcore.GroupID) ([]logBounds, error) {
	began := time.Now()
	items := make([]dispatch.Routed, len(groups))
	replies := make([]boundsReply, len(groups))
	for i, g := range groups {
		replies[i] = make(boundsReply, 1)
		items[i] = dispatch.Routed{Group: g, Msg: &actors.ReadEnd{Reply: replies[i]}}
		if renew {
			items[i].Msg = &actors.RenewSettings{Reply: replies[i]}
		}
	}
	s.core.Dispatch(items...)
	all := make([]logBounds, len(groups))
	for i, a := range replies {
		select {
		case all[i] = <-a:
			if all[i].err != nil {
				return nil, all[i].err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.calls.DrainEnded.Done():
			return nil, flow.ErrStopping()
		}
	}
	s.cfg.Counters.ReadEnd.Observe(time.Since(began).Nanoseconds())
	return all, nil
}

// confirmLeaders runs ReadIndex concurrently on the partitions that have not confirmed their
// leadership yet, and stores each result in Led.confirmedBounds.
func (s *proposer) confirmLeaders(ctx context.Context, partitions ...*Led) {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(l *Led) bool { return l == nil || l.confirmedBounds != nil })
	if len(partitions) == 0 {
		return
	}
	items, replies := make([]dispatch.Routed, len(partitions)), make([]boundsReply, len(partitions))
	for i, l := range partitions {
		replies[i] = make(boundsReply, 1)
		items[i] = dispatch.Routed{Group: l.hosted.Group, Msg: &actors.ReadEnd{Reply: replies[i]}}
	}
	s.core.Dispatch(items...)
	ctx, cancel := context.WithTimeout(ctx, unaryTimeout)
	defer cancel()
	for i, l := range partitions {
		select {
		case b := <-replies[i]:
			l.confirmedBounds = &b
		case <-ctx.Done():
			l.confirmedBounds = &logBounds{err: reason.Errorf(reason.NoLeader, "the leader of Raft group %d cannot reach a majority of the replicas to confirm that it is still the leader", l.hosted.Group)}
		case <-s.calls.DrainEnded.Done():
			l.confirmedBounds = &logBounds{err: flow.ErrStopping()}
		}
	}
}

// startDispatchSpan starts the span that measures the time until a proposal reaches its replica. It
// returns nil if the parent span is nil.
func (s *proposer) startDispatchSpan(parent *trace.Span) *trace.Span {
	if parent == nil {
		return nil
	}
	return s.cfg.Tracer.Start(trace.SpanDispatch, parent.At())
}
