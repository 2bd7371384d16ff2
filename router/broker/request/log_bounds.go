package request

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// LogBounds holds a partition's log start offset, last stable offset and high watermark, and the
// term of the leader that reported them. Err is set if the lookup failed.
type LogBounds struct {
	LogStart, LastStableOffset, HighWatermark raftcore.Offset
	CompactedUpToOffset                       raftcore.Offset // compaction is complete up to this offset
	Term                                      uint64
	Err                                       error
}

// LogBoundsReply delivers log bounds to the waiting call.
type LogBoundsReply chan LogBounds

// OnEndOffset implements actors.EndOffsetReply.
func (a LogBoundsReply) OnEndOffset(start, high raftcore.Offset, term uint64, err error) {
	a.deliver(LogBounds{LogStart: start, LastStableOffset: high, HighWatermark: high, Term: term, Err: err})
}

var _ actors.SummaryReply = LogBoundsReply(nil)

// OnPartitionSummary implements actors.SummaryReply.
func (a LogBoundsReply) OnPartitionSummary(s partition.Summary, term uint64) {
	a.deliver(LogBounds{
		LogStart:            s.LogStart,
		LastStableOffset:    s.LastStable,
		HighWatermark:       s.HighWatermark,
		CompactedUpToOffset: s.CleanEnd,
		Term:                term,
	})
}

func (a LogBoundsReply) deliver(b LogBounds) {
	select {
	case a <- b:
	default: // drop a duplicate reply instead of blocking the replica
	}
}

// LinearizableLogBounds runs ReadIndex on the given Raft groups, which this node must lead, and
// returns their log bounds in the same order. If reloadSettings is true, the leaders also reload
// their topic settings.
func (s *Proposer) LinearizableLogBounds(
	ctx context.Context, reloadSettings bool, groups ...raftcore.GroupID,
) ([]LogBounds, error) {
	began := time.Now()
	items := make([]dispatch.Routed, len(groups))
	replies := make([]LogBoundsReply, len(groups))
	for i, g := range groups {
		replies[i] = make(LogBoundsReply, 1)
		items[i] = dispatch.Routed{Group: g, Msg: &actors.ReadEndOffset{Reply: replies[i]}}
		if reloadSettings {
			items[i].Msg = &actors.RecheckRetentionSettings{Reply: replies[i]}
		}
	}

	s.backend.Dispatch(items...)
	all := make([]LogBounds, len(groups))
	for i, a := range replies {
		select {
		case all[i] = <-a:
			if all[i].Err != nil {
				return nil, all[i].Err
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

// AwaitCurrentMetadata waits until the routing table has every metadata change that was committed
// before the call. This node must lead the metadata Raft group.
func (s *Proposer) AwaitCurrentMetadata(ctx context.Context) error {
	if _, err := s.LinearizableLogBounds(ctx, false, raftcore.MetadataGroup); err != nil {
		return err
	}
	return s.awaitRouter(ctx)
}

// awaitRouter waits until the routing table has the changes that the metadata replica has applied. They
// can still be in the Router's mailbox.
func (s *Proposer) awaitRouter(ctx context.Context) error {
	published := make(dispatch.Barrier)
	s.backend.Dispatch(dispatch.Routed{Group: raftcore.MetadataGroup, Msg: published})

	select {
	case <-published:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.callTracker.DrainEndedCtx.Done():
		return flow.ErrStopping()
	}
}
