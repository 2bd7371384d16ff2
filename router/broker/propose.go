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
	calls     *flow.Calls
	admission *flow.Admission
}

// propose admits one payload to a replica here and waits for its end. When ctx ends first, the payload may
// still be stored; its admission is given back when its replica is done with it.
func (s *proposer) propose(ctx context.Context, h *dispatch.Hosted, payload []byte) (actors.ProposeResult, error) {
	end := make(flow.Awaited, 1)
	p := &flow.Proposal{To: end, Hosted: h}
	s.prepare(p, payload, 0)
	if err := s.begin(p, SpanOf(ctx)); err != nil {
		return actors.ProposeResult{}, err
	}
	return s.await(ctx, end)
}

// prepare sets the payload of a proposal. firstSentAgo is actors.Propose's.
func (s *proposer) prepare(p *flow.Proposal, payload []byte, firstSentAgo int64) {
	p.Node, p.Bytes = s.admission, int64(len(payload))
	p.Msg.Payload, p.Msg.Reply, p.Msg.FirstSentAgo = payload, p, firstSentAgo
}

// begin is the first half of propose: the payload is on its way.
func (s *proposer) begin(p *flow.Proposal, span *trace.Span) error {
	p.Msg.Since, p.Msg.Wait = s.cfg.Counters.Now(), s.startDispatch(span)
	if err := p.Admit(time.Now()); err != nil {
		return err
	}
	if p.Hosted.Group == raftcore.MetadataGroup { // its commands are small, and others wait for them
		s.core.Dispatch(dispatch.Routed{Group: p.Hosted.Group, Msg: &p.Msg})
	} else {
		s.admission.Send(p)
	}
	return nil
}

// await is the second one.
func (s *proposer) await(ctx context.Context, end flow.Awaited) (actors.ProposeResult, error) {
	select {
	case res := <-end:
		return res, res.Err
	case <-ctx.Done():
		return actors.ProposeResult{}, ctx.Err()
	case <-s.calls.Closed.Done():
		return actors.ProposeResult{}, actors.ErrOutcomeUnknown
	}
}

// command proposes a command to the metadata replica here and returns what the machine made of it.
func (s *proposer) command(ctx context.Context, h *dispatch.Hosted, c *metav1.Command) (raftcore.Outcome, error) {
	payload, err := proto.Marshal(c)
	if err != nil {
		return raftcore.Outcome{}, reason.InvalidField("request", "%v", err)
	}
	res, err := s.propose(ctx, h, payload)
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, judged(res.Outcome)
	}
	return res.Outcome, nil
}

// bounds is the end of a ReadEnd.
type bounds struct {
	start, high raftcore.Offset
	term        uint64
	err         error
}

// endAnswer carries it to the call that waits.
type endAnswer chan bounds

// ReadEnd is part of actors.ReadEndReply.
func (a endAnswer) ReadEnd(start, high raftcore.Offset, term uint64, err error) {
	select {
	case a <- bounds{start, high, term, err}:
	default: // a second answer has nobody to go to
	}
}

// readEnds asks the leaders here for the linearizable bounds of their logs, all in one message, and returns
// the answers in the order of the groups. With renew they ask for their topics' settings anew.
func (s *proposer) readEnds(ctx context.Context, renew bool, groups ...raftcore.GroupID) ([]bounds, error) {
	began := time.Now()
	items := make([]dispatch.Routed, len(groups))
	answers := make([]endAnswer, len(groups))
	for i, g := range groups {
		answers[i] = make(endAnswer, 1)
		items[i] = dispatch.Routed{Group: g, Msg: &actors.ReadEnd{Reply: answers[i]}}
		if renew {
			items[i].Msg = &actors.RenewSettings{Reply: answers[i]}
		}
	}
	s.core.Dispatch(items...)
	all := make([]bounds, len(groups))
	for i, a := range answers {
		select {
		case all[i] = <-a:
			if all[i].err != nil {
				return nil, all[i].err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.calls.Closed.Done():
			return nil, flow.ErrStopping()
		}
	}
	s.cfg.Counters.ReadEnd.Observe(time.Since(began).Nanoseconds())
	return all, nil
}

// confirmLeaders sets Led.confirmed where it is not set yet.
func (s *proposer) confirmLeaders(ctx context.Context, partitions ...*Led) {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(l *Led) bool { return l == nil || l.confirmed != nil })
	if len(partitions) == 0 {
		return
	}
	items, answers := make([]dispatch.Routed, len(partitions)), make([]endAnswer, len(partitions))
	for i, l := range partitions {
		answers[i] = make(endAnswer, 1)
		items[i] = dispatch.Routed{Group: l.hosted.Group, Msg: &actors.ReadEnd{Reply: answers[i]}}
	}
	s.core.Dispatch(items...)
	ctx, cancel := context.WithTimeout(ctx, unaryTimeout)
	defer cancel()
	for i, l := range partitions {
		select {
		case b := <-answers[i]:
			l.confirmed = &b
		case <-ctx.Done():
			l.confirmed = &bounds{err: reason.Errorf(reason.NoLeader, "the leader of Raft group %d cannot reach a majority of the replicas to confirm that it is still the leader", l.hosted.Group)}
		case <-s.calls.Closed.Done():
			l.confirmed = &bounds{err: flow.ErrStopping()}
		}
	}
}

// startDispatch begins a proposal's way from the service to its replica's mailbox.
func (s *proposer) startDispatch(of *trace.Span) *trace.Span {
	if of == nil {
		return nil
	}
	return s.cfg.Tracer.Start(trace.SpanDispatch, of.At())
}
