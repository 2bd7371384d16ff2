package settings

import (
	"math"
	"strconv"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Kind is the type of a setting's values, by Kafka's number.
type Kind int8

// The kinds.
const (
	Boolean Kind = 1
	String  Kind = 2
	Int     Kind = 3
	Long    Kind = 5
	Double  Kind = 6
	List    Kind = 7
)

// Standing is what becomes of a setting here.
type Standing uint8

// The standings.
const (
	Acts     Standing = iota // it does what it says
	Promised                 // what it asks for holds already, and more
	Refused                  // it would have no effect; only the value that holds anyway is taken
)

// Topic is what settings are judged by.
type Topic struct {
	Config *metav1.TopicConfig
	// Replicas of each partition.
	Replicas int
	// BytesMax is the largest record that nodes take.
	BytesMax int
}

// Setting is one of Kafka's settings of topics.
type Setting struct {
	Name string
	// Node is what Kafka calls the setting of nodes from which topics have it that set nothing; empty = there is none.
	Node     string
	Kind     Kind
	Standing Standing
	// Means is a sentence: what it does, what holds already, or why it can't be had.
	Means string
	// holds is the value where nobody has set it, and takes says which others may be set; nil = none.
	holds func(Topic) string
	takes func(Topic, string) bool
}

// The settings that code looks for.
const (
	RetentionMs     = metadata.RetentionMs
	RetentionBytes  = metadata.RetentionBytes
	MaxMessageBytes = "max.message.bytes"
	MinInsync       = "min.insync.replicas"
)

// RetentionDefault is how long records are kept where Kafka's clients do not say.
const RetentionDefault = 7 * 24 * time.Hour

const (
	unlimited  = "-1"
	never      = "9223372036854775807"
	files      = "This setting has no effect, because records are not stored in Kafka's segment files."
	noRemote   = "Tiered storage is not supported; all records are stored on the nodes."
	asTheyCome = "Batches are stored with the compression that the producer chose."
)

// All has every setting that Kafka 4.1 has, by name.
var All = []Setting{
	{metadata.CleanupPolicy, "log.cleanup.policy", List, Acts, "The delete policy removes old records according to the retention limits. The compact policy keeps every record, because log compaction is not implemented, and cannot be used with retention limits. The two policies cannot be combined.",
		is("delete"), oneOf("delete", metadata.CompactedPolicy)},
	{"compression.gzip.level", "compression.gzip.level", Int, Refused, asTheyCome, is("-1"), nil},
	{"compression.lz4.level", "compression.lz4.level", Int, Refused, asTheyCome, is("9"), nil},
	{"compression.type", "compression.type", String, Refused, asTheyCome, is("producer"), nil},
	{"compression.zstd.level", "compression.zstd.level", Int, Refused, asTheyCome, is("3"), nil},
	{"delete.retention.ms", "log.cleaner.delete.retention.ms", Long, Promised, "Tombstones are kept as long as any other record. If cleanup.policy is compact, tombstones are kept forever.", is("86400000"), atLeast(0)},
	{"file.delete.delay.ms", "log.segment.delete.delay.ms", Long, Promised, files, is("60000"), atLeast(0)},
	{"flush.messages", "log.flush.interval.messages", Long, Promised, "Every record is fsynced on a majority of replicas before it is acknowledged.", is("1"), atLeast(1)},
	{"flush.ms", "log.flush.interval.ms", Long, Promised, "Every record is fsynced on a majority of replicas before it is acknowledged.", is("0"), atLeast(0)},
	{"follower.replication.throttled.replicas", "", List, Refused, "Replication cannot be throttled per topic. To limit how fast data is copied to new replicas, start the nodes with --snapshot-rate.", is(""), nil},
	{"index.interval.bytes", "log.index.interval.bytes", Int, Promised, files, is("4096"), atLeast(0)},
	{"internal.segment.bytes", "", Int, Promised, files, is("1073741824"), atLeast(1)},
	{"leader.replication.throttled.replicas", "", List, Refused, "Replication cannot be throttled per topic. To limit how fast data is copied to new replicas, start the nodes with --snapshot-rate.", is(""), nil},
	{"local.retention.bytes", "log.local.retention.bytes", Long, Refused, noRemote, is("-2"), nil},
	{"local.retention.ms", "log.local.retention.ms", Long, Refused, noRemote, is("-2"), nil},
	{"max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", Long, Refused, "Log compaction is not implemented, so a newer record never removes an older record with the same key.", is(never), nil},
	{MaxMessageBytes, "message.max.bytes", Int, Acts, "The maximum size in bytes of a record batch, measured after the producer has compressed it. The value cannot exceed the limit set by the node flag --record-bytes-max.",
		func(t Topic) string { return strconv.Itoa(t.BytesMax) }, func(t Topic, v string) bool { return atLeast(1)(t, v) && number(v) <= int64(t.BytesMax) }},
	{"message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", Long, Refused, "Records are accepted regardless of their timestamps.", is(never), nil},
	{"message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", Long, Refused, "Records are accepted regardless of their timestamps.", is(never), nil},
	{"message.timestamp.type", "log.message.timestamp.type", String, Refused, "Records always keep the timestamp that the producer set.", is("CreateTime"), nil},
	{"min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio", Double, Refused, "Log compaction is not implemented, so a newer record never removes an older record with the same key.", is("0.5"), nil},
	{"min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", Long, Promised, "Log compaction is not implemented, so a newer record never removes an older record with the same key.", is("0"), atLeast(0)},
	{MinInsync, "min.insync.replicas", Int, Promised, "A record is acknowledged once a majority of replicas has it on disk, regardless of the producer's acks setting. min.insync.replicas cannot be set higher than that majority.",
		func(t Topic) string { return strconv.Itoa(t.majority()) }, func(t Topic, v string) bool { return atLeast(1)(t, v) && number(v) <= int64(t.majority()) }},
	{"preallocate", "log.preallocate", Boolean, Promised, files, is("false"), oneOf("false", "true")},
	{"remote.log.copy.disable", "", Boolean, Promised, noRemote, is("false"), oneOf("false", "true")},
	{"remote.log.delete.on.disable", "", Boolean, Promised, noRemote, is("false"), oneOf("false", "true")},
	{"remote.storage.enable", "", Boolean, Refused, noRemote, is("false"), nil},
	{RetentionBytes, "log.retention.bytes", Long, Acts, "The oldest records are deleted while a partition is larger than this many bytes; -1 means no size limit.", is(unlimited), kept},
	{RetentionMs, "log.retention.ms", Long, Acts, "Records are deleted this many milliseconds after they were stored; -1 means no time limit.", func(t Topic) string { return defaultAge(t.Config) }, kept},
	{"segment.bytes", "log.segment.bytes", Int, Promised, files, is("1073741824"), atLeast(1)},
	{"segment.index.bytes", "log.index.size.max.bytes", Int, Promised, files, is("10485760"), atLeast(0)},
	{"segment.jitter.ms", "log.roll.jitter.ms", Long, Promised, files, is("0"), atLeast(0)},
	{"segment.ms", "log.roll.ms", Long, Promised, files, is("604800000"), atLeast(1)},
	{"unclean.leader.election.enable", "unclean.leader.election.enable", Boolean, Refused, "Only a replica that has all acknowledged records can become the leader.", is("false"), nil},
}

func (t Topic) majority() int { return t.Replicas/2 + 1 }

func is(value string) func(Topic) string { return func(Topic) string { return value } }

func oneOf(values ...string) func(Topic, string) bool {
	return func(_ Topic, v string) bool {
		for _, held := range values {
			if v == held {
				return true
			}
		}
		return false
	}
}

func atLeast(least int64) func(Topic, string) bool {
	return func(_ Topic, v string) bool { return number(v) >= least }
}

// kept is for limits of what is kept, of which 0 would keep nothing.
func kept(_ Topic, v string) bool { return v == unlimited || number(v) >= 1 }

// number is a value as a number; less than all for what is none.
func number(v string) int64 {
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		return math.MinInt64
	}
	return n
}

// defaultAge is retention.ms where nobody has set it: Kafka's default, but of what is compacted.
func defaultAge(c *metav1.TopicConfig) string {
	if policy, _ := metadata.SettingOf(c, metadata.CleanupPolicy); policy == metadata.CompactedPolicy {
		return unlimited
	}
	return strconv.FormatInt(RetentionDefault.Milliseconds(), 10)
}
