package compaction

import (
	"math"
	"strconv"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// The default values of delete.retention.ms and min.cleanable.dirty.ratio, as in Kafka.
const (
	deleteRetentionMillisDefault = 24 * 3600 * 1000
	dirtyRatioMinDefault         = 0.5
)

// Upper limits on the age and size of a partition's head. The head is the newest records, like
// Kafka's active segment. It is not compacted, so that a consumer that keeps up sees every update.
const (
	uncompactedHeadMillisMax = 10 * 60 * 1000
	uncompactedHeadBytesMax  = 64 << 20
)

// Policy holds the compaction settings of a topic. The zero value disables compaction.
type Policy struct {
	Enabled bool
	// DeleteRetentionMillis is how long a tombstone is kept after a compaction pass first processed
	// it (delete.retention.ms).
	DeleteRetentionMillis int64
	// UndeletedMillis is the Unix time at which the topic was last restored after being deleted, or
	// 0 if it never was. The retention period of tombstones restarts at that time, because
	// consumers could not read them while the topic was deleted.
	UndeletedMillis int64
	// MinLagMillis is min.compaction.lag.ms. A younger record is not removed, and does not cause
	// the removal of an earlier record with the same key.
	MinLagMillis int64
	// MaxLagMillis is max.compaction.lag.ms. When an uncompacted record reaches this age, a
	// compaction pass is due regardless of the dirty ratio.
	MaxLagMillis  int64
	DirtyRatioMin float64
	// HeadMillis and HeadBytes define the head: the newest records, which are not compacted, like
	// Kafka's active segment. A record is in the head if it is younger than HeadMillis and also
	// within the last HeadBytes of the partition.
	HeadMillis, HeadBytes int64
	// Source replaces the head of a mirrored topic for a while.
	Source SourceHead
}

// SourceHead is the active segment of a mirror's source, which the source does not compact. It can
// be much larger than the head here.
type SourceHead struct {
	UntilMillis   int64 // Unix time at which it no longer applies
	Millis, Bytes int64
}

// The defaults of segment.ms and segment.bytes in Kafka.
const (
	kafkaSegmentMillis = 7 * 24 * 3600 * 1000
	kafkaSegmentBytes  = 1 << 30
)

// SourceHeadOf returns the active segment that Kafka has with config c, up to Kafka's default size.
func SourceHeadOf(c *metav1.TopicConfig) SourceHead {
	return SourceHead{
		Millis: min(intSetting(c, topicsetting.SegmentMs, kafkaSegmentMillis), kafkaSegmentMillis),
		Bytes:  min(intSetting(c, topicsetting.SegmentBytes, kafkaSegmentBytes), kafkaSegmentBytes),
	}
}

// PolicyOf returns the policy of a topic with config c, which may be nil.
func PolicyOf(c *metav1.TopicConfig) Policy {
	if !c.GetCompacting() {
		return Policy{}
	}

	p := Policy{
		Enabled:               true,
		DeleteRetentionMillis: intSetting(c, topicsetting.DeleteRetentionMs, deleteRetentionMillisDefault),
		MinLagMillis:          intSetting(c, topicsetting.MinCompactionLagMs, 0),
		MaxLagMillis:          intSetting(c, topicsetting.MaxCompactionLagMs, math.MaxInt64),
		DirtyRatioMin:         dirtyRatioMinDefault,
		HeadBytes: min(intSetting(c, topicsetting.SegmentBytes, uncompactedHeadBytesMax),
			uncompactedHeadBytesMax),
	}

	// Keep HeadMillis at most half of MaxLagMillis. A compaction pass may skip records younger than
	// HeadMillis, and a record older than MaxLagMillis forces a new pass. If the two were equal,
	// each pass would force the next, and a busy partition would be compacted continuously.
	p.HeadMillis = min(intSetting(c, topicsetting.SegmentMs, uncompactedHeadMillisMax), p.MaxLagMillis/2,
		uncompactedHeadMillisMax)

	value, _ := metadata.LookupSetting(c, topicsetting.MinCleanableDirtyRatio)
	if ratio, err := strconv.ParseFloat(value, 64); err == nil && ratio >= 0 {
		p.DirtyRatioMin = ratio
	}
	return p
}

// intSetting returns the value of an integer topic setting. It returns fallback if the setting is
// missing, invalid or negative.
func intSetting(c *metav1.TopicConfig, name string, fallback int64) int64 {
	value, _ := metadata.LookupSetting(c, name)
	if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= 0 {
		return n
	}
	return fallback
}

// RecheckBytes returns the growth of a partition, in bytes, after which the caller should call Plan
// again without waiting for Plan.RecheckAtMillis.
func (p *Policy) RecheckBytes() int64 { return max(1, p.HeadBytes/8) }
