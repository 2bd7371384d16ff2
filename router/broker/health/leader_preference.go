package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// preferenceViolation describes the Raft groups with one leader preference that are not led as it asks.
type preferenceViolation struct {
	exampleTopic       string
	unknownRacks       []string
	leadersOutsideRack int // the leader is outside the best rack that has nodes
}

// leaderPreferenceNotes reports preferred racks that do not exist, and leaders outside those that do.
func (c *ClusterView) leaderPreferenceNotes() []*multiraftv1.HealthReason {
	layout := metadata.NewRackLayout(c.nodes)
	violations := c.preferenceViolations(layout)

	var notes FindingList
	for _, text := range slices.Sorted(maps.Keys(violations)) {
		v, preference := violations[text], usertext.Printable(text)
		if len(v.unknownRacks) > 0 {
			notes.Add(OfKind(healthkind.PreferredRackEmpty),
				fmt.Sprintf("the leader preference %s names racks that have no node", preference),
				fmt.Sprintf("no node is in %q; the racks are %q. The preference applies to topic %s, for example",
					v.unknownRacks, layout.Racks(), v.exampleTopic),
				"correct leaders.preference with mrctl topic alter or mrctl cluster defaults, or add nodes there")
		}
		if v.leadersOutsideRack > 0 {
			notes.Add(
				OfKind(healthkind.LeadersOutsidePreferredRack),
				fmt.Sprintf("%d leaders are outside their preferred rack (%s)", v.leadersOutsideRack, preference),
				fmt.Sprintf("the leaders have not moved yet, or the nodes there are down, demoted, draining, "+
					"lagging, low on disk space or without a replica. The preference applies to topic %s, for example",
					v.exampleTopic),
				"check those nodes, and mrctl cluster rebalance. Leaders return a minute or more after they recover")
		}
	}
	return notes.findingsWithOverflowSummary()
}

func (c *ClusterView) preferenceViolations(layout metadata.RackLayout) map[string]*preferenceViolation {
	leaders := map[raftcore.GroupID]raftcore.NodeID{}
	violations := map[string]*preferenceViolation{}
	for t := range c.meta.TopicsAndCoordinators {
		p := c.meta.LeaderPreference(t)
		if len(p.Racks) == 0 {
			continue
		}
		if len(leaders) == 0 {
			for i := range c.raftGroups {
				leaders[c.raftGroups[i].id] = c.raftGroups[i].leader
			}
		}

		v := violations[p.String()]
		if v == nil {
			v = &preferenceViolation{exampleTopic: t.GetName()}
			v.unknownRacks = slices.DeleteFunc(slices.Clone(p.Racks),
				func(rack string) bool { return layout.NodeCount(rack) > 0 })
			violations[p.String()] = v
		}

		bestRank := len(p.Racks)
		for _, rack := range layout.Racks() {
			bestRank = min(bestRank, p.Rank(rack))
		}
		for _, partition := range t.GetPartitions() {
			leader := leaders[raftcore.GroupID(partition.GetGroupId())]
			if leader != 0 && !partition.GetPinned() && p.Rank(layout.Rack(leader)) > bestRank {
				v.exampleTopic = t.GetName()
				v.leadersOutsideRack++
			}
		}
	}
	return violations
}
