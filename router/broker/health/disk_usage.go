package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// namedTopicsMax limits the topics that a finding lists as the cause of a full disk.
const namedTopicsMax = 3

// Shrinking a topic is not suggested if it is this many times smaller than the disk's other data.
const negligibleTopicDivisor = 32

// topicUsage is the space that one topic takes on one node.
type topicUsage struct {
	topic                  *metav1.Topic
	recordBytes, deadBytes int64
}

// diskUsage explains what fills the disk of one node.
type diskUsage struct {
	topics       []topicUsage // largest first
	garbageBytes int64
	otherBytes   int64
	// largestPartitionBytes belongs to topics[0]. It covers all nodes, because a size limit does.
	largestPartitionBytes int64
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
		byName[topic.GetName()] = t
		usage.otherBytes -= r.GetRecordBytes() + r.GetDeadBytes()
	}

	usage.topics = slices.SortedFunc(maps.Values(byName), func(a, b topicUsage) int {
		bySize := cmp.Compare(b.recordBytes+b.deadBytes, a.recordBytes+a.deadBytes)
		return cmp.Or(bySize, cmp.Compare(a.topic.GetName(), b.topic.GetName()))
	})
	if len(usage.topics) > 0 {
		usage.largestPartitionBytes = c.largestPartitionBytes(usage.topics[0].topic.GetName())
	}
	return usage
}

func (c *ClusterView) largestPartitionBytes(topic string) (bytes int64) {
	for i := range c.raftGroups {
		if g := &c.raftGroups[i]; g.topic == topic {
			bytes = max(bytes, g.replicaWithLongestLog.GetRecordBytes())
		}
	}
	return bytes
}

// withDiskUsage returns the controller's findings, and explains what fills the disk in those that
// are about a lack of space.
func (c *ClusterView) withDiskUsage(findings []*multiraftv1.HealthReason) []*multiraftv1.HealthReason {
	findings = slices.Clone(findings)
	for i, f := range findings {
		if n := raftcore.NodeID(f.GetFullNodeId()); c.statusByNode[n] != nil {
			usage := c.diskUsageOf(n)
			findings[i] = proto.CloneOf(f)
			findings[i].Why += ". " + usage.cause()
		}
	}
	return findings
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
	if len(u.topics) == 0 || u.topics[0].recordBytes < u.otherBytes/negligibleTopicDivisor {
		return "To see which deleted topics still take space: mrctl topic list --deleted"
	}

	t := u.topics[0]
	alter := func(flags string) string { return usertext.Command("mrctl topic alter %s "+flags, t.topic.GetName()) }
	halve := fmt.Sprintf("--retention-bytes %dKiB", max(1, u.largestPartitionBytes/2>>10))

	if t.topic.GetConfig().GetWasTiered() { // a limit on retention would delete all remote records first
		return "To move half of the largest topic's local records to the bucket, which deletes nothing: " +
			alter("--config remote.log.copy.disable=false --local-"+strings.TrimPrefix(halve, "--"))
	}

	policy := metadata.CleanupPolicyOf(t.topic.GetConfig())
	if !policy.Compact || policy.Delete {
		return "To delete up to half of the largest topic, oldest records first: " + alter(halve)
	}

	compact := "--config min.cleanable.dirty.ratio=0.1 --config min.compaction.lag.ms=0"
	if !t.topic.GetConfig().GetCompacting() {
		compact = "--compaction on"
	}

	return "To remove superseded records from the largest topic: " + alter(compact) +
		". To delete up to half of it, including the latest values of the oldest keys: " +
		alter("--config cleanup.policy=compact,delete --retention unlimited "+halve)
}
