package compaction

import (
	"math"
	"strconv"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Names of the Kafka topic settings that affect compaction.
const (
	DeleteRetentionMs = "delete.retention.ms"
	MinLagMs          = "min.compaction.lag.ms"
	MaxLagMs          = "max.compaction.lag.ms"
	MinDirtyRatio     = "min.cleanable.dirty.ratio"
	SegmentMs         = "segment.ms"
	SegmentBytes      = "segment.bytes"
)

// Kafka's defaults.
const (
	deleteRetentionMillisDefault = 24 * 3600 * 1000
	dirtyRatioMinDefault         = 0.5
)

// The newest records of a partition, called its head, are not compacted, so that a consumer that
// keeps up sees every update. The head corresponds to Kafka's active segment.
const (
	headMillisMax = 10 * 60 * 1000
	headBytesMax  = 64 << 20
)

// Policy holds the compaction settings of a topic. The zero value disables compaction.
type Policy struct {
	Enabled bool
	// DeleteRetentionMillis is how long a tombstone stays after the pass that first covered it.
	DeleteRetentionMillis int64
	// UndeletedMillis is when the topic was last undeleted, or 0. The retention of tombstones
	// starts again then, because consumers could not read them while the topic was deleted.
	UndeletedMillis int64
	// MinLagMillis is the age below which a record is not removed and supersedes no other record.
	MinLagMillis int64
	// MaxLagMillis is the age of a dirty record at which a pass is due whatever the dirty ratio.
	MaxLagMillis  int64
	DirtyRatioMin float64
	// The head consists of the records that are both younger than HeadMillis and within the last
	// HeadBytes.
	HeadMillis, HeadBytes int64
}

// PolicyOf returns the policy of a topic with config c, which may be nil.
func PolicyOf(c *metav1.TopicConfig) Policy {
	if !c.GetCompacting() {
		return Policy{}
	}
	p := Policy{
		Enabled: true, DeleteRetentionMillis: intSetting(c, DeleteRetentionMs, deleteRetentionMillisDefault), MinLagMillis: intSetting(c, MinLagMs, 0),
		MaxLagMillis: intSetting(c, MaxLagMs, math.MaxInt64), DirtyRatioMin: dirtyRatioMinDefault, HeadBytes: min(intSetting(c, SegmentBytes, headBytesMax), headBytesMax),
	}
	// With a head as long as the maximum lag, a busy partition would be due again after every pass.
	p.HeadMillis = min(intSetting(c, SegmentMs, headMillisMax), p.MaxLagMillis/2, headMillisMax)
	value, _ := metadata.LookupSetting(c, MinDirtyRatio)
	if ratio, err := strconv.ParseFloat(value, 64); err == nil && ratio >= 0 {
		p.DirtyRatioMin = ratio
	}
	return p
}

// intSetting returns the value of a setting that cannot be negative, or fallback if it is not set.
func intSetting(c *metav1.TopicConfig, name string, fallback int64) int64 {
	value, _ := metadata.LookupSetting(c, name)
	if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= 0 {
		return n
	}
	return fallback
}

// RecheckBytes returns by how many bytes a partition must grow before a pass can become due earlier
// than Plan.RecheckAtMillis.
func (p *Policy) RecheckBytes() int64 { return max(1, p.HeadBytes/8) }
