package settings

import (
	"math"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// AppendRules holds the settings of a topic that affect an append.
type AppendRules struct {
	// BatchBytesMax is max.message.bytes, and DecompressedRecordBytesMax is
	// max.decompressed.message.bytes. Each is math.MaxInt if it is not set.
	BatchBytesMax, DecompressedRecordBytesMax int

	// RequiresCodec reports whether batches must be stored with Codec. Otherwise they keep the
	// codec of the producer.
	RequiresCodec    bool
	Codec            recordbatch.Codec
	CompressionLevel int // Kafka's compression level for Codec; 0 selects the default

	RequiresKeys bool // records must have keys, because the topic is compacted
	Schemas      topicsetting.SchemaRules

	// LogAppendTime reports whether the leader replaces the timestamps of records.
	LogAppendTime bool
	// TimestampPastMillisMax and TimestampFutureMillisMax limit how far a record's timestamp may be
	// from the leader's clock. Each is math.MaxInt64 if there is no limit.
	TimestampPastMillisMax, TimestampFutureMillisMax int64
}

// AppendRulesOf returns the settings in topic config c that affect an append. c may be nil.
// AppendRulesOf runs for every append, so it reads the settings in one pass and does not allocate.
func AppendRulesOf(c *metav1.TopicConfig) AppendRules {
	r := AppendRules{
		BatchBytesMax:              math.MaxInt,
		DecompressedRecordBytesMax: math.MaxInt,
		TimestampPastMillisMax:     math.MaxInt64,
		TimestampFutureMillisMax:   math.MaxInt64,
		RequiresKeys:               c.GetCompacting(),
	}

	var levels [recordbatch.Zstd + 1]int
	differenceMillisMax := int64(math.MaxInt64)
	for _, s := range c.GetSettings() {
		switch v := s.GetValue(); s.GetName() {
		case topicsetting.MaxMessageBytes:
			r.BatchBytesMax = int(parseIntOrMinInt64(v))
		case topicsetting.MaxDecompressedMessageBytes:
			r.DecompressedRecordBytesMax = int(parseIntOrMinInt64(v))
		case topicsetting.CompressionType:
			r.Codec, r.RequiresCodec = codecsByCompressionType[v]
		case topicsetting.GzipLevel:
			levels[recordbatch.Gzip] = int(parseIntOrMinInt64(v))
		case topicsetting.LZ4Level:
			levels[recordbatch.LZ4] = int(parseIntOrMinInt64(v))
		case topicsetting.ZstdLevel:
			levels[recordbatch.Zstd] = int(parseIntOrMinInt64(v))
		case topicsetting.TimestampType:
			r.LogAppendTime = v == logAppendTimeValue
		case topicsetting.TimestampBeforeMaxMs:
			r.TimestampPastMillisMax = parseIntOrMinInt64(v)
		case topicsetting.TimestampAfterMaxMs:
			r.TimestampFutureMillisMax = parseIntOrMinInt64(v)
		case topicsetting.TimestampDifferenceMaxMs:
			differenceMillisMax = parseIntOrMinInt64(v)
		default:
			r.Schemas.Apply(s.GetName(), v)
		}
	}

	r.CompressionLevel = levels[r.Codec]
	if r.TimestampPastMillisMax == math.MaxInt64 {
		r.TimestampPastMillisMax = differenceMillisMax
	}
	if r.TimestampFutureMillisMax == math.MaxInt64 {
		r.TimestampFutureMillisMax = differenceMillisMax
	}
	return r
}

// EffectiveAppendRules is like AppendRulesOf, but applies the cluster-wide defaults too.
func EffectiveAppendRules(meta *metadata.State, c *metav1.TopicConfig) AppendRules {
	rules := AppendRulesOf(c)
	if rules.BatchBytesMax == math.MaxInt {
		rules.BatchBytesMax = DefaultsOf(meta).BatchBytesMax()
	}
	return rules
}

var codecsByCompressionType = map[string]recordbatch.Codec{
	"uncompressed": recordbatch.Plain,
	"gzip":         recordbatch.Gzip,
	"snappy":       recordbatch.Snappy,
	"lz4":          recordbatch.LZ4,
	"zstd":         recordbatch.Zstd,
}

// AffectsTimestamps reports whether the topic replaces or limits the timestamps of records.
func (r *AppendRules) AffectsTimestamps() bool {
	return r.LogAppendTime || r.TimestampPastMillisMax != math.MaxInt64 || r.TimestampFutureMillisMax != math.MaxInt64
}

// TimestampRange returns the earliest and the latest record timestamp that the topic accepts at
// the time nowMillis, which must not be negative.
func (r *AppendRules) TimestampRange(nowMillis int64) (earliest, latest int64) {
	earliest = math.MinInt64
	if r.TimestampPastMillisMax != math.MaxInt64 {
		earliest = nowMillis - r.TimestampPastMillisMax
	}
	return earliest, nowMillis + min(r.TimestampFutureMillisMax, math.MaxInt64-nowMillis)
}
