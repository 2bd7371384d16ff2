package tiering

import (
	"strconv"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// partialAfterMillisMax is how long records that are due wait for a full object.
const partialAfterMillisMax = 24 * 3600 * 1000

// Policy is the tiering policy of one partition.
type Policy struct {
	// Prefix is the PartitionPrefix. It stays set when tiering is turned off, for the sweeps.
	Prefix  string
	Enabled bool
	partition.LocalRetention
}

// PolicyOf returns the policy of one partition of t, which may be nil.
func PolicyOf(t *metav1.Topic, index int) Policy {
	if !t.GetConfig().GetWasTiered() {
		return Policy{}
	}

	c := t.GetConfig()
	p := Policy{Prefix: PartitionPrefix(t.GetTopicId(), index)}
	if !metadata.IsTiered(c) || isTrue(c, topicsetting.RemoteLogCopyDisable) {
		return p
	}

	p.Enabled = true
	p.Millis = localLimit(c, topicsetting.LocalRetentionMs, c.GetRetentionMs())
	p.Bytes = localLimit(c, topicsetting.LocalRetentionBytes, c.GetRetentionBytes())
	p.ObjectBytes = settingAtMost(c, topicsetting.SegmentBytes, ObjectBytesMax)
	p.PartialAfterMillis = settingAtMost(c, topicsetting.SegmentMs, partialAfterMillisMax)
	return p
}

// DeletesRemote reports whether a topic with config c deletes the records that are only in the bucket.
func DeletesRemote(c *metav1.TopicConfig) bool {
	return c.GetWasTiered() && !metadata.IsTiered(c) && isTrue(c, topicsetting.RemoteLogDeleteOnDisable)
}

// localLimit returns 0, which means no limit, if retention deletes the records before they would be due.
func localLimit(c *metav1.TopicConfig, name string, total int64) int64 {
	value, _ := metadata.LookupSetting(c, name)
	limit := metadata.ParseRetentionLimit(value)
	if total > 0 && limit >= total && metadata.CleanupPolicyOf(c).Delete {
		return 0
	}
	return limit
}

func isTrue(c *metav1.TopicConfig, name string) bool {
	value, _ := metadata.LookupSetting(c, name)
	return value == "true"
}

func settingAtMost(c *metav1.TopicConfig, name string, limit int64) int64 {
	value, _ := metadata.LookupSetting(c, name)
	if n, err := strconv.ParseInt(value, 10, 64); err == nil && n > 0 {
		return min(n, limit)
	}
	return limit
}
