package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/quote"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// namedTopicsMax limits the topics that a finding lists as the cause of a full disk.
const namedTopicsMax = 3

// topicUsage is the space that one topic takes on one node.
type topicUsage struct {
	topic                  *metav1.Topic
	recordBytes, deadBytes int64
	largestPartitionBytes  int64
}

// diskUsage explains what fills the disk of one node.
type diskUsage struct {
	topics       []topicUsage // largest first
	garbageBytes int64
	otherBytes   int64
}

func (c *ClusterView) diskUsageOf(n raftcore.NodeID) diskUsage {
	status := c.statusByNode[n]
	usage := diskUsage{garbageBytes: int64(status.GetDiskGarbageBytes())}
	usage.otherBytes = int64(status.GetDiskBytes()) - int64(status.GetDiskFreeBytes()) - usage.garbageBytes

	byName := map[string]topicUsage{}
	for _, r := range status.GetReplicas() {
		if r.GetRecordBytes()+r.GetDeadBytes() == 0 {
			continue
		}
		topic, _, ok := c.meta.Partition(raftcore.GroupID(r.GetGroupId()))
		if !ok {
			continue
		}

		t := byName[topic.GetName()]
		t.topic = topic
		t.recordBytes += r.GetRecordBytes()
		t.deadBytes += r.GetDeadBytes()
		t.largestPartitionBytes = max(t.largestPartitionBytes, r.GetRecordBytes())
		byName[topic.GetName()] = t
		usage.otherBytes -= r.GetRecordBytes() + r.GetDeadBytes()
	}

	usage.topics = slices.SortedFunc(maps.Values(byName), func(a, b topicUsage) int {
		bySize := cmp.Compare(b.recordBytes+b.deadBytes, a.recordBytes+a.deadBytes)
		return cmp.Or(bySize, cmp.Compare(a.topic.GetName(), b.topic.GetName()))
	})
	return usage
}

// cause lists the largest uses of the disk.
func (u *diskUsage) cause() string {
	var parts []string
	for _, t := range u.topics[:min(len(u.topics), namedTopicsMax)] {
		parts = append(parts, fmt.Sprintf("topic %s (%d MiB of records, %d MiB dead)",
			t.topic.GetName(), t.recordBytes>>20, t.deadBytes>>20))
	}
	if more := len(u.topics) - namedTopicsMax; more > 0 {
		parts = append(parts, fmt.Sprintf("smaller topics (%d)", more))
	}

	parts = append(parts,
		fmt.Sprintf("%d MiB of deleted data that the node frees by itself", u.garbageBytes>>20),
		fmt.Sprintf("and %d MiB of indexes, deleted topics and other files", max(0, u.otherBytes)>>20))
	return "The disk holds " + strings.Join(parts, ", ")
}

// remedy returns the commands that shrink the largest topic. They depend on its cleanup policy.
func (u *diskUsage) remedy() string {
	if len(u.topics) == 0 {
		return "To see which deleted topics still take space: mrctl topic list --deleted"
	}

	t := u.topics[0]
	alter := func(flags string) string { return quote.Command("mrctl topic alter %s "+flags, t.topic.GetName()) }
	halve := fmt.Sprintf("--retention-bytes %dKiB", max(1, t.largestPartitionBytes/2>>10))

	policy := metadata.CleanupPolicyOf(t.topic.GetConfig())
	if !policy.Compact || policy.Delete {
		return "To delete the older half of the largest topic: " + alter(halve)
	}

	compact := "--config min.cleanable.dirty.ratio=0.1 --config min.compaction.lag.ms=0"
	if !t.topic.GetConfig().GetCompacting() {
		compact = "--compaction on"
	}
	return "To remove superseded records from the largest topic: " + alter(compact) +
		". To delete its older half, including the latest values of those keys: " +
		alter("--config cleanup.policy=compact,delete --retention unlimited "+halve)
}
