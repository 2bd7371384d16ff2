package health

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// largeBatchNotes reports the nodes that have too little memory for the batches that a topic allows.
func largeBatchNotes(meta *metadata.State) []*multiraftv1.HealthReason {
	topic, wantedBytes := "", 0
	for _, t := range meta.TopicsByName() {
		bytes := settings.EffectiveAppendRules(meta, t.GetConfig()).BatchBytesMax
		if bytes != math.MaxInt && bytes > wantedBytes {
			topic, wantedBytes = t.GetName(), bytes
		}
	}

	var notes FindingList
	neededBytes := min(wantedBytes, recordbatch.LargeBatchBytesMax)
	for _, n := range meta.Nodes() {
		if limit := int(n.GetBatchBytesMax()); limit > 0 && limit < neededBytes {
			notes.Add(fmt.Sprintf("node %d has too little memory for the batches of topic %s", n.GetNodeId(), topic),
				fmt.Sprintf("the topic's %s is %d, but batches of more than %d bytes are rejected on all nodes",
					topicsetting.MaxMessageBytes, wantedBytes, limit),
				fmt.Sprintf("restart node %d with --memory %s or more, or lower the topic's %s",
					n.GetNodeId(), settings.MemoryForBatch(neededBytes), topicsetting.MaxMessageBytes))
		}
	}
	return notes.findingsWithOverflowSummary()
}
