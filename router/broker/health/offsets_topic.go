package health

import (
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// offsetsTopicDelayMax is how long publishing may fail before health reports it. It outlasts a failover.
const offsetsTopicDelayMax = 30 * time.Second

// OffsetsTopicNote returns the note of a node that has been unable to publish to a partition of the
// offsets topic for the given time, or nil if that delay is normal.
func OffsetsTopicNote(
	node raftcore.NodeID, partition uint32, delay time.Duration, cause error,
) *multiraftv1.HealthReason {
	if delay <= offsetsTopicDelayMax {
		return nil
	}

	return &multiraftv1.HealthReason{
		Kind:   healthkind.OffsetsTopicStale,
		NodeId: uint64(node),
		What: fmt.Sprintf("topic %s is out of date: node %d cannot publish committed offsets",
			metadata.CoordinatorTopicName, node),
		Why: fmt.Sprintf("publishing to partition %d has failed for %v: %v",
			partition, delay.Round(time.Second), cause),
		Try: "start the nodes that are down, or free disk space; the topic then catches up, and no commit is lost",
	}
}

func (c *ClusterView) offsetsTopicNotes() (notes []*multiraftv1.HealthReason) {
	for _, n := range c.nodes {
		if note := c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetOffsetsTopicNote(); note != nil {
			notes = append(notes, note)
		}
	}
	return notes
}
