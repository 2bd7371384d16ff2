package copier

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// catchUpTimeout limits how long a comparison waits for the records that arrived while it ran.
const catchUpTimeout = 5 * time.Minute

// keyVerifier resolves unverified gaps. Whether the source has removed a tombstone in such a gap shows
// only in its effect: a key that this cluster has, and the source does not. It compares one topic at
// a time, which bounds its memory.
type keyVerifier struct {
	*clusters.Pair
	logger *slog.Logger

	running sync.WaitGroup
	isBusy  atomic.Bool
}

func isUnverified(f *multiraftv1.MirrorFault) bool {
	return !f.GetDiverged() && f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_UNVERIFIED
}

// startNext starts a comparison, unless one is running. The random order of the map keeps a topic that
// fails from holding up the others.
func (v *keyVerifier) startNext(ctx context.Context, topics topicSet, limits clusters.SizeLimits) {
	for _, t := range topics {
		if !t.isReadyToVerify() || v.isBusy.Swap(true) {
			continue
		}

		v.running.Go(func() {
			defer v.isBusy.Store(false)

			if err := v.verify(ctx, t, limits); err != nil && ctx.Err() == nil {
				v.logger.Warn("cannot compare the keys with the source", "topic", t.GetName(), "err", err)
				async.Sleep(ctx, SettingsInterval)
			}
		})
	}
}

func (t *mirroredTopic) isReadyToVerify() bool {
	if t.GetPromoted() || t.source == nil || len(t.source.Leaders) < len(t.copiers) {
		return false
	}

	for _, f := range t.GetFaults() {
		// Such a topic needs a resync, and resolving its other faults would remove these too.
		if f.GetDiverged() || f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_COMPACTED {
			return false
		}

		// Right after a gap, the next one would not be recorded.
		s := t.copiers[f.GetPartition()].tracker.status()
		isCaughtUp := s.isVerified && s.end >= f.GetToOffset() && s.lagMillis() < sourceSilenceMax.Milliseconds()
		if isUnverified(f) && (!isCaughtUp || time.Since(s.compactedGapAt) < RoundInterval) {
			return false
		}
	}
	return slices.ContainsFunc(t.GetFaults(), isUnverified)
}

func (v *keyVerifier) verify(ctx context.Context, t *mirroredTopic, limits clusters.SizeLimits) error {
	req := &multiraftv1.StartMirrorRequest{TopicId: t.GetTopicId(), Source: t.GetSource(), OnlyIfFollowing: true}
	for _, f := range t.GetFaults() {
		if !isUnverified(f) {
			continue
		}

		from := t.source.Partition(int(f.GetPartition()))
		isEqual, err := v.hasOnlyKeysOfSource(ctx, clusters.NewComparison(t.MirroredTopic, from, limits))
		if err != nil {
			return err
		}

		req.ResolvesFaultsUntilMs = max(req.ResolvesFaultsUntilMs, f.GetTimeMs())
		if !isEqual {
			confirmed := proto.CloneOf(f)
			confirmed.Cause = multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_COMPACTED
			req.Faults = append(req.Faults, confirmed)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	v.logger.Info("compared the keys with the source", "topic", t.GetName(), "different_partitions", len(req.Faults))
	return v.Local.Mirrors().StartWith(ctx, req)
}

func (v *keyVerifier) hasOnlyKeysOfSource(ctx context.Context, of clusters.Comparison) (_ bool, err error) {
	s := &clusters.LogScan{IsSourceCompacted: true}
	if s.LogPair, err = v.OpenLogPair(ctx, of); err == nil {
		err = s.CompareAll(ctx, func(*client.Record) error { return nil })
	}
	if err != nil || min(s.FirstDifference, s.FirstUnread) != clusters.NoDifference {
		return false, err
	}
	if len(s.StaleKeys) == 0 {
		return true, nil
	}

	// The source may have replaced those keys by records that were not copied yet.
	later, err := v.awaitCopy(ctx, of)
	if err != nil {
		return false, err
	}

	for record, err := range later.LocalRecords(ctx, max(s.End, later.Start), later.End) {
		if err != nil {
			return false, err
		}
		s.ReplaceKey(&record)
	}
	return len(s.StaleKeys) == 0, nil
}

// awaitCopy returns once a partition has the records that its source has now.
func (v *keyVerifier) awaitCopy(ctx context.Context, of clusters.Comparison) (*clusters.LogPair, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	first, err := v.OpenLogPair(ctx, of)
	l := first
	for err == nil && l.End < first.SourceEnd {
		async.Sleep(ctx, time.Second)
		l, err = v.OpenLogPair(ctx, of)
	}
	return l, err
}
