package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// faultTolerantRacksMin is the number of racks that a Raft group must span to survive the loss of
// any one rack.
const faultTolerantRacksMin = 3

// rackFailureCheck finds the Raft groups that would stop if one rack failed.
type rackFailureCheck struct {
	view                   *ClusterView
	layout                 metadata.RackLayout
	rebalancingEnabled     bool
	rebalancingEverEnabled bool // rebalancing has been turned on, even if it is paused now
}

func newRackFailureCheck(c *ClusterView) rackFailureCheck {
	return rackFailureCheck{
		c, metadata.NewRackLayout(c.nodes), c.meta.RebalancingEnabled(),
		c.meta.RebalancingWasConfigured(),
	}
}

// findings returns a problem for each rack whose failure would stop some Raft groups, if a safer
// placement exists for them. It also returns notes on how the nodes are spread over racks. It
// returns nothing for a cluster without racks.
//
// A cluster that was upgraded from a release without rebalancing gets notes instead of problems,
// until an operator turns rebalancing on. Problems make the cluster unhealthy, and would block
// upgrade scripts that wait for a healthy cluster.
func (r rackFailureCheck) findings() (problems, notes []*multiraftv1.HealthReason) {
	if !slices.ContainsFunc(r.layout.Racks(), func(rack string) bool { return rack != "" }) {
		return nil, nil
	}

	movable, pinned := r.dependentGroupsByRack()
	var movableList, pinnedList FindingList
	for _, rack := range slices.Sorted(maps.Keys(movable)) {
		groups := movable[rack]
		movableList.Add(OfKind(healthkind.RackFailureStopsGroups),
			fmt.Sprintf("%s would stop if rack %s fails; being moved: %d",
				groups, usertext.Printable(rack), groups.movingGroupCount),
			groups.explainLostMajority(), r.rebalancingAdvice())
	}

	for _, rack := range slices.Sorted(maps.Keys(pinned)) {
		groups := pinned[rack]
		pinnedList.Add(OfKind(healthkind.RackFailureStopsPinned),
			fmt.Sprintf("%s with pinned replicas would stop if rack %s fails",
				groups, usertext.Printable(rack)),
			groups.explainLostMajority()+". An operator chose these nodes, so the replicas are not moved automatically",
			"move the replicas yourself, or allow automatic moves: "+
				usertext.Command("mrctl partition unpin %s %s", groups.exampleGroup.topic,
					groups.exampleGroup.partition))
	}

	notes = slices.Concat(pinnedList.findingsWithOverflowSummary(), r.layoutNotes(), r.view.rackSpaceNotes())
	if !r.rebalancingEverEnabled {
		return nil, append(movableList.findingsWithOverflowSummary(), notes...)
	}
	return movableList.findingsWithOverflowSummary(), notes
}

// dependentGroupsByRack returns, for each rack, the Raft groups that would lose their majority if
// the rack failed. It omits Raft groups for which no safer placement exists. Pinned partitions,
// whose nodes an operator chose, are returned separately.
func (r rackFailureCheck) dependentGroupsByRack() (movable, pinned map[string]rackDependentGroups) {
	movable = map[string]rackDependentGroups{}
	pinned = map[string]rackDependentGroups{}
	for i := range r.view.raftGroups {
		g := &r.view.raftGroups[i]
		voters := g.votersInMetadata()
		hasTooManyVoters := false
		if g.id == raftcore.MetadataGroup {
			voters = r.view.metadataVoters()
			hasTooManyVoters = len(voters) > r.layout.MetadataVotersMax()
		}

		rack, critical := r.layout.RackWithMostVoters(voters)
		if !critical || !hasTooManyVoters && !r.layout.CanImproveRackTolerance(voters) {
			continue
		}

		byRack := movable
		if g.placement.Pinned {
			byRack = pinned
		}

		groups := byRack[rack]
		groups.add(g, voters)
		if g.placement.Moving &&
			r.layout.CountInRack(g.placement.Open.Nodes(), rack) < r.layout.CountInRack(voters, rack) {
			groups.movingGroupCount++
		}
		byRack[rack] = groups
	}
	return movable, pinned
}

// rebalancingAdvice returns what the operator must do next, so that rebalancing spreads the
// replicas safely over the racks.
func (r rackFailureCheck) rebalancingAdvice() string {
	const resume = "mrctl cluster rebalance --resume"
	if !r.rebalancingEnabled {
		return "rebalancing is off. To see the moves that it would make, run mrctl cluster rebalance. " +
			"To start them, run " + resume
	}

	respondingByRack := map[string]int{}
	for _, n := range r.view.eligibleNodesForReplica(nil) {
		respondingByRack[r.layout.Rack(n)]++
	}

	for _, rack := range r.layout.Racks() {
		if respondingByRack[rack] == 0 {
			return fmt.Sprintf("start the nodes of rack %s. Replicas move there automatically once the nodes have "+
				"been up for --rebalance-after", usertext.Printable(rack))
		}
	}

	return "wait while the replicas are moved. The moves start once no node has joined, restarted or gone down for " +
		"--rebalance-after. To see the progress, run mrctl cluster rebalance. " +
		"If no move is planned, see the finding about replicas that are waiting for disk space"
}

// layoutNotes returns health notes if the racks prevent a safe or even placement of replicas: some
// nodes have no rack, there are fewer than three racks, or one rack has far fewer nodes than
// another.
func (r rackFailureCheck) layoutNotes() []*multiraftv1.HealthReason {
	var notes FindingList
	racks := r.layout.Racks()
	switch {
	case !r.layout.AllNodesHaveRacks():
		var unlabeled []raftcore.NodeID
		for _, n := range r.view.nodes {
			if n.GetRack() == "" && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
				unlabeled = append(unlabeled, raftcore.NodeID(n.GetNodeId()))
			}
		}

		notes.Add(OfKind(healthkind.RackMissing),
			fmt.Sprintf("nodes %v have no rack", unlabeled),
			"other nodes have a rack. The spread of replicas over racks is neither checked nor repaired until "+
				"every node has one",
			"restart these nodes one at a time with --rack set")
	case len(racks) < faultTolerantRacksMin && len(r.view.nodes) >= faultTolerantRacksMin:
		notes.Add(OfKind(healthkind.FewRacks),
			"the nodes are in fewer than three racks",
			fmt.Sprintf("the racks are %q. However replicas are placed, each Raft group loses its majority with "+
				"one of these racks", racks),
			"to survive the loss of a rack, run nodes in at least three racks")
	case len(racks) == faultTolerantRacksMin:
		most := max(r.layout.NodeCount(racks[0]), r.layout.NodeCount(racks[1]), r.layout.NodeCount(racks[2]))
		for _, rack := range racks {
			if count := r.layout.NodeCount(rack); 2*count <= most {
				notes.Add(OfKind(healthkind.RacksUneven),
					fmt.Sprintf("rack %s has far fewer nodes than another rack", usertext.Printable(rack)),
					fmt.Sprintf("its node count is %d, and that of the largest rack is %d. "+
						"Each of three racks holds a replica of every partition with replication factor 3, "+
						"so each node of this rack carries at least twice the load", count, most),
					"add nodes to this rack, or give its nodes larger disks")
			}
		}
	}
	return notes.findingsWithOverflowSummary()
}

// rackDependentGroups counts the Raft groups that would lose their majority if one particular rack
// failed.
type rackDependentGroups struct {
	partitionCount, coordinatorCount int
	includesMetadataGroup            bool
	movingGroupCount                 int // number of Raft groups that are moving a replica out of the rack
	exampleGroup                     *raftGroupState
	exampleVoters                    []raftcore.NodeID
}

func (d *rackDependentGroups) add(g *raftGroupState, voters []raftcore.NodeID) {
	switch {
	case g.id == raftcore.MetadataGroup:
		d.includesMetadataGroup = true
	case g.isCoordinator:
		d.coordinatorCount++
	default:
		d.partitionCount++
	}

	if d.exampleGroup == nil {
		d.exampleGroup = g
		d.exampleVoters = voters
	}
}

// String returns a phrase such as "24 partitions and the metadata Raft group".
func (d rackDependentGroups) String() string {
	var parts []string
	if d.partitionCount > 0 {
		parts = append(parts, units.FormatCount(d.partitionCount, "partition"))
	}
	if d.coordinatorCount > 0 {
		parts = append(parts, units.FormatCount(d.coordinatorCount, "consumer group coordinator"))
	}
	if d.includesMetadataGroup {
		parts = append(parts, "the metadata Raft group")
	}
	if last := len(parts) - 1; last > 0 {
		return strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.Join(parts, "")
}

func (d rackDependentGroups) explainLostMajority() string {
	return fmt.Sprintf("the voters outside this rack are not a majority. For example, %s has its voters on nodes %v",
		d.exampleGroup.displayName, d.exampleVoters)
}
