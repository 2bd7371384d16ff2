package mirror

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
)

// LogDifference describes a partition that the source does not simply continue.
type LogDifference struct {
	Partition int `json:"partition"`
	// Offset is the first offset at which the logs differ.
	Offset int64  `json:"offset"`
	Cause  string `json:"cause"`
}

func (r *resync) scan(ctx context.Context) error {
	settings, err := r.WantedSettings(ctx, r.cfg.Topic, r.mirrors)
	if err != nil {
		return err
	}

	r.plan.CopiesAgain = r.isFollowing() && !r.hasSameSource
	for i := range r.described.GetPartitions() {
		s := &clusters.LogScan{IsSourceCompacted: settings.IsCompacting}
		s.LogPair, err = r.openPartition(ctx, i)

		var saveErr error
		if err == nil {
			err = s.Run(ctx, func(record *client.Record) error {
				r.plan.SavedRecords++
				saveErr = r.cfg.Save(uint32(i), record)
				return saveErr
			})
		}
		if saveErr != nil {
			return fmt.Errorf("save the records that exist only here: %w", saveErr)
		}
		if err != nil {
			return fmt.Errorf("compare partition %d with the source: %w", i, err)
		}

		r.scans = append(r.scans, s)
		if d, ok := r.differenceOf(i, s); ok {
			r.plan.Differences = append(r.plan.Differences, d)
			r.plan.CopiesAgain = true
		}
	}
	return nil
}

// openPartition treats a partition that the source lacks as empty there.
func (r *resync) openPartition(ctx context.Context, index int) (*clusters.LogPair, error) {
	if index < len(r.sourceTopic.Leaders) {
		from := r.sourceTopic.Partition(index)
		return r.OpenLogPair(ctx, clusters.NewComparison(r.mirrored, from, clusters.LimitsOf(r.mirrors)))
	}

	absent := source.LedPartition{TopicPartition: source.TopicPartition{Topic: r.cfg.Topic, Partition: int32(index)}}
	info := r.described.GetPartitions()[index]
	return &clusters.LogPair{
		Pair:       r.Pair,
		Comparison: clusters.NewComparison(r.mirrored, absent, clusters.LimitsOf(r.mirrors)),
		Start:      info.GetLogStart(),
		End:        info.GetHighWatermark(),
	}, nil
}

func (r *resync) differenceOf(index int, s *clusters.LogScan) (d LogDifference, ok bool) {
	switch {
	case index >= len(r.sourceTopic.Leaders):
		return LogDifference{index, s.Start, "the source has no such partition"}, true
	case s.FirstDifference != clusters.NoDifference:
		return LogDifference{index, s.FirstDifference, "the logs have different records"}, true
	case s.End > s.SourceEnd:
		return LogDifference{index, s.SourceEnd, "the source's log ends here"}, true
	case s.Start > s.SourceStart:
		return LogDifference{index, s.SourceStart, "the source still has records that were deleted here"}, true
	case s.End < s.SourceStart && !(r.isFollowing() && r.hasSameSource), s.HasRecords && !s.HasMatch:
		return LogDifference{index, s.Start, "the logs have no record in common"}, true
	}
	return d, false
}
