package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const repairLinkAdvice = "repair the network first: mrctl cluster health"

// linksWithoutRelay returns the failed links between the other responding nodes that none of those can relay. A
// relay needs a direct link to both ends.
func (c *ClusterView) linksWithoutRelay(stopped []raftcore.NodeID) []*linkState {
	down := slices.DeleteFunc(c.impairedLinks(), func(l *linkState) bool {
		return !l.isDown() || slices.ContainsFunc(stopped, l.hasEnd)
	})

	isDown := map[[2]raftcore.NodeID]bool{}
	for _, l := range down {
		isDown[[2]raftcore.NodeID{l.a, l.b}], isDown[[2]raftcore.NodeID{l.b, l.a}] = true, true
	}

	nodes := slices.Collect(maps.Keys(c.statusByNode))
	return slices.DeleteFunc(down, func(l *linkState) bool {
		return slices.ContainsFunc(nodes, func(n raftcore.NodeID) bool {
			return !slices.Contains(stopped, n) && !l.hasEnd(n) &&
				!isDown[[2]raftcore.NodeID{l.a, n}] && !isDown[[2]raftcore.NodeID{l.b, n}]
		})
	})
}

// lastRelayProblems returns a problem for the nodes that reach each other only through those to stop. Even a Raft
// group without a stopping voter may need such a link, and so do ACL confirmations and forwarded requests.
func (s shutdownCheck) lastRelayProblems() []*multiraftv1.HealthReason {
	// A link that has just failed has no relay yet, but is about to get one if any node can relay it.
	isLostAnyway := map[[2]raftcore.NodeID]bool{}
	for _, l := range s.view.linksWithoutRelay(nil) {
		isLostAnyway[[2]raftcore.NodeID{l.a, l.b}] = len(l.relays) == 0
	}

	cuts, links := s.view.findRackCuts(slices.DeleteFunc(slices.Clone(s.cutOff), func(l *linkState) bool {
		return isLostAnyway[[2]raftcore.NodeID{l.a, l.b}]
	}))

	var problems FindingList
	add := func(kind string, a, b any) {
		problems.Add(OfKind(healthkind.StopBreaksLink),
			fmt.Sprintf("%s %v and %v cannot reach each other without %s %s", kind, a, b, s.targetKind, s.targetName),
			"their direct link is down, and no other node could relay their traffic", repairLinkAdvice)
	}
	for _, cut := range cuts {
		add("racks", cut.names()[0], cut.names()[1])
	}
	for _, l := range links {
		add("nodes", l.a, l.b)
	}
	return problems.findingsWithOverflowSummary()
}

// rackCut is a failure of all links between the responding nodes of two racks.
type rackCut struct {
	racks  [2]string
	links  int
	relays []raftcore.NodeID
}

func (r *rackCut) names() []any {
	return []any{usertext.Printable(r.racks[0]), usertext.Printable(r.racks[1])}
}

// findRackCuts also returns the links that belong to no cut. A single link is never a cut.
func (c *ClusterView) findRackCuts(links []*linkState) (cuts []*rackCut, rest []*linkState) {
	nodeCounts := map[string]int{}
	for n := range c.statusByNode { // adds up, so order does not matter
		nodeCounts[c.nodeRecord(n).GetRack()]++
	}
	racksOf := func(l *linkState) [2]string {
		a, b := c.nodeRecord(l.a).GetRack(), c.nodeRecord(l.b).GetRack()
		return [2]string{min(a, b), max(a, b)}
	}

	byRacks := map[[2]string]*rackCut{}
	for _, l := range links {
		racks := racksOf(l)
		if !l.isDown() || racks[0] == "" || racks[0] == racks[1] {
			continue
		}

		if byRacks[racks] == nil {
			byRacks[racks] = &rackCut{racks: racks}
			cuts = append(cuts, byRacks[racks])
		}
		cut := byRacks[racks]
		cut.links++
		cut.relays = slices.Compact(sortedNodes(slices.Concat(cut.relays, l.relays)))
	}

	cuts = slices.DeleteFunc(cuts, func(cut *rackCut) bool {
		return cut.links < max(2, nodeCounts[cut.racks[0]]*nodeCounts[cut.racks[1]])
	})
	return cuts, slices.DeleteFunc(slices.Clone(links), func(l *linkState) bool {
		return slices.Contains(cuts, byRacks[racksOf(l)])
	})
}
