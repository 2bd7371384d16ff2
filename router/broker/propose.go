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
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
)

// proposer sends proposals and ReadIndex requests to the replicas on this node and waits for the
// results.
type proposer struct {
	cfg         *Config
	backend     Backend
	callTracker *flow.CallTracker
	admission   *flow.Admission
}

// propose sends a payload to a local replica and waits for the result. If ctx ends first, the
// payload may still be committed. The payload counts against the in-flight limits until the replica
// is done with it.
func (s *proposer) propose(ctx context.Context, h *dispatch.Hosted, payload []byte) (actors.ProposeResult, error) {
	result := make(flow.ResultChan, 1)
	p := &flow.Proposal{ResultReceiver: result, Replica: h}
	s.setPayload(p, payload, 0)
	if err := s.admitAndSend(p, SpanFromContext(ctx)); err != nil {
		return actors.ProposeResult{}, err
	}

	res, err := s.awaitResult(ctx, p, result)
	if err == nil && res.Outcome.Verdict == raftcore.Accepted {
		recordEffect(ctx)
	}
	return res, err
}

// setPayload sets the payload of a proposal. For a retry, millisSinceFirstSend is the time since
// the client's first attempt; otherwise it is 0.
func (s *proposer) setPayload(p *flow.Proposal, payload []byte, millisSinceFirstSend int64) {
	p.NodeAdmission = s.admission
	p.Bytes = int64(len(payload))
	p.Msg.Payload, p.Msg.Reply, p.Msg.FirstSentAgoMillis = payload, p, millisSinceFirstSend
}

// admitAndSend reserves in-flight capacity for a proposal and sends it to its replica. It does not
// wait for the result.
func (s *proposer) admitAndSend(p *flow.Proposal, span *trace.Span) error {
	p.Msg.AdmittedAtNanos, p.Msg.MailboxSpan = s.cfg.Counters.Now(), s.startDispatchSpan(span)
	if err := p.Admit(time.Now()); err != nil {
		return err
	}

	// Metadata commands are small and other work depends on them, so they skip the queue in which
	// appends wait for the disk.
	if p.Replica.Group == raftcore.MetadataGroup {
		s.backend.Dispatch(dispatch.Routed{Group: p.Replica.Group, Msg: &p.Msg})
	} else {
		s.admission.SendToReplica(p)
	}
	return nil
}

// awaitResult waits for the result of a proposal that was already sent to its replica.
func (s *proposer) awaitResult(
	ctx context.Context, p *flow.Proposal, result flow.ResultChan,
) (actors.ProposeResult, error) {
	return awaitReply(ctx, s.callTracker, &p.Msg, result, func(res actors.ProposeResult) error { return res.Err })
}

// proposeCommand proposes a command to the local metadata replica and returns the state machine's
// outcome.
func (s *proposer) proposeCommand(
	ctx context.Context, h *dispatch.Hosted, c *metav1.Command,
) (raftcore.Outcome, error) {
	payload, err := proto.Marshal(c)
	if err != nil {
		return raftcore.Outcome{}, reason.InvalidField("request", "%v", err)
	}

	res, err := s.propose(ctx, h, payload)
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, rejectedProposalError(res.Outcome)
	}

	audit.SetChangedNothing(ctx, res.Outcome.Verdict == raftcore.Duplicate || res.Outcome.Unchanged)
	return res.Outcome, nil
}

// logBounds holds a partition's log start offset, last stable offset and high watermark, and the
// term of the leader that reported them. err is set if the lookup failed.
type logBounds struct {
	logStart, lastStableOffset, highWatermark raftcore.Offset
	compactedUpToOffset                       raftcore.Offset // compaction is complete up to this offset
	term                                      uint64
	err                                       error
}

// logBoundsReply delivers log bounds to the waiting call.
type logBoundsReply chan logBounds

// OnEndOffset implements actors.EndOffsetReply.
func (a logBoundsReply) OnEndOffset(start, high raftcore.Offset, term uint64, err error) {
	a.deliver(logBounds{logStart: start, lastStableOffset: high, highWatermark: high, term: term, err: err})
}

var _ actors.SummaryReply = logBoundsReply(nil)

// OnPartitionSummary implements actors.SummaryReply.
func (a logBoundsReply) OnPartitionSummary(s partition.Summary, term uint64) {
	a.deliver(logBounds{
		logStart:            s.LogStart,
		lastStableOffset:    s.LastStable,
		highWatermark:       s.HighWatermark,
		compactedUpToOffset: s.CleanEnd,
		term:                term,
	})
}

func (a logBoundsReply) deliver(b logBounds) {
	select {
	case a <- b:
	default: // drop a duplicate reply instead of blocking the replica
	}
}

// linearizableLogBounds runs ReadIndex on the given Raft groups, which this node must lead, and
// returns their log bounds in the same order. If reloadSettings is true, the leaders also reload
// their topic settings.
func (s *proposer) linearizableLogBounds(
	ctx context.Context, reloadSettings bool, groups ...raftcore.GroupID,
) ([]logBounds, error) {
	began := time.Now()
	items := make([]dispatch.Routed, len(groups))
	replies := make([]logBoundsReply, len(groups))
	for i, g := range groups {
		replies[i] = make(logBoundsReply, 1)
		items[i] = dispatch.Routed{Group: g, Msg: &actors.ReadEndOffset{Reply: replies[i]}}
		if reloadSettings {
			items[i].Msg = &actors.RecheckRetentionSettings{Reply: replies[i]}
		}
	}

	s.backend.Dispatch(items...)
	all := make([]logBounds, len(groups))
	for i, a := range replies {
		select {
		case all[i] = <-a:
			if all[i].err != nil {
				return nil, all[i].err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.callTracker.DrainEndedCtx.Done():
			return nil, flow.ErrStopping()
		}
	}

	s.cfg.Counters.ReadEnd.Observe(time.Since(began).Nanoseconds())
	return all, nil
}

// confirmLeadership runs a Raft ReadIndex on the partitions concurrently, and caches the resulting
// offsets in each partition's linearizableBounds. It skips partitions that already have cached
// offsets.
func (s *proposer) confirmLeadership(ctx context.Context, partitions ...*Led) {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(l *Led) bool {
		return l == nil || l.linearizableBounds != nil
	})
	if len(partitions) == 0 {
		return
	}

	items := make([]dispatch.Routed, len(partitions))
	replies := make([]logBoundsReply, len(partitions))
	for i, l := range partitions {
		replies[i] = make(logBoundsReply, 1)
		items[i] = dispatch.Routed{Group: l.replica.Group, Msg: &actors.ReadEndOffset{Reply: replies[i]}}
	}

	s.backend.Dispatch(items...)
	ctx, cancel := context.WithTimeout(ctx, defaultCallTimeout)
	defer cancel()

	for i, l := range partitions {
		select {
		case b := <-replies[i]:
			l.linearizableBounds = &b
		case <-ctx.Done():
			l.linearizableBounds = &logBounds{
				err: reason.Errorf(reason.NoLeader,
					"the leader of Raft group %d cannot reach a majority of the replicas to confirm that it "+
						"is still the leader", l.replica.Group),
			}
		case <-s.callTracker.DrainEndedCtx.Done():
			l.linearizableBounds = &logBounds{err: flow.ErrStopping()}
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
