package health

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// sealingBacklogBytesMax is well above the backlog of a node that keeps up.
const sealingBacklogBytesMax = 4 << 30

// quickConversionBytesMax is converted within seconds, as in every new cluster.
const quickConversionBytesMax = 64 << 20

const unsealedEffect = "No record is at risk, but unsealed records are slow to read from the disk"

// sealingNotes reports the nodes whose old records stay unsealed.
func (c *ClusterView) sealingNotes() []*multiraftv1.HealthReason {
	var notes FindingList
	isPaused := c.meta.IsSealingPaused()
	backlogBytes := uint64(0)

	for _, n := range c.nodes {
		id := n.GetNodeId()
		s := c.statusByNode[raftcore.NodeID(id)].GetSealing()
		backlogBytes += s.GetBacklogBytes()

		switch {
		case s.GetError() != "":
			notes.Add(ofNode(healthkind.SealingFailing, id),
				fmt.Sprintf("node %d cannot seal old records", id), s.GetError()+". "+unsealedEffect,
				fmt.Sprintf("remove that cause on node %d, which then continues by itself", id))
		case isPaused:
		case s.GetConverting() && s.GetUnconvertedBytes() > quickConversionBytesMax:
			notes.Add(ofNode(healthkind.SealingConversion, id),
				fmt.Sprintf("node %d is converting its records to sealed files", id),
				fmt.Sprintf("up to %d MiB remain. %s",
					s.GetUnconvertedBytes()>>20, unsealedEffect),
				"wait; mrctl cluster sealing shows the progress")
		case s.GetBacklogBytes() > sealingBacklogBytesMax:
			notes.Add(ofNode(healthkind.SealingBacklog, id),
				fmt.Sprintf("node %d is behind with sealing", id),
				fmt.Sprintf("%d MiB wait to be sealed, because clients have priority on the disk. %s",
					s.GetBacklogBytes()>>20, unsealedEffect),
				"wait for a time with less load. If mrctl cluster sealing shows that the backlog keeps growing, "+
					"use faster disks, add nodes, or let the producers send larger batches")
		}
	}

	if isPaused {
		notes.Add(OfKind(healthkind.SealingPaused),
			"sealing is paused", fmt.Sprintf("%d MiB wait to be sealed. %s", backlogBytes>>20, unsealedEffect),
			"mrctl cluster sealing --resume")
	}
	return notes.findingsWithOverflowSummary()
}
