package health

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// limitNotes reports each limit that is nearly reached, where it is fullest. A reached limit is no
// problem either, because it must not block the rolling restart that raises the nodes' memory.
func (c *ClusterView) limitNotes() []*multiraftv1.HealthReason {
	var all []capacity.Usage
	for _, n := range c.nodes {
		for _, u := range c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetLimits() {
			if l := capacity.LimitNamed(u.GetName()); l != nil {
				all = append(all, capacity.Usage{Limit: l, Used: u.GetUsed(), Max: u.GetMax(), Cause: u.GetCause()})
			}
		}
	}

	var notes FindingList
	for _, u := range capacity.Fullest(all) {
		if u.IsNearlyReached() {
			notes.Add(fmt.Sprintf("the limit on %s is %d percent used", u.Limit.Subject, u.Percent()),
				describeUsage(u), u.Limit.Remedy)
		}
	}
	return notes.findingsWithOverflowSummary()
}

func describeUsage(u capacity.Usage) string {
	text := fmt.Sprintf("%d of %d", u.Used, u.Max)
	if u.Limit.IsBytes {
		text = units.FormatRoundedSize(float64(u.Used)) + " of " + units.FormatRoundedSize(float64(u.Max))
	}
	if u.Cause != "" {
		text += "; " + u.Cause
	}
	return text + ". At the limit, " + u.Limit.Effect
}
