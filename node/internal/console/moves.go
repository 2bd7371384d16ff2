package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// movesPage is the template data of the page of replica moves.
type movesPage struct {
	Rebalancing  cachedResult[*multiraftv1.DescribeRebalancingResponse]
	RunningCount int
	// UnlistedCount is the number of planned moves that the metadata leader counts but does not
	// list.
	UnlistedCount int
	Moves         pagedList[moveRow]
}

// moveRow is a replica move that is in progress or planned.
type moveRow struct {
	partitionName
	From, To  []raftcore.NodeID // the nodes that lose and that gain a replica
	DownNodes []raftcore.NodeID // the unreachable nodes on which the partition is to have a replica
	Bytes     int64             // 0 if unknown
	Reason    string
	IsPlanned bool
}

const (
	moveReasonRack         = "too many replicas in one rack"
	moveReasonDisk         = "uneven disk usage"
	moveReasonReplicaCount = "uneven replica counts"
	moveReasonTopic        = "uneven topic"
	moveReasonPreference   = "no replica in the preferred rack"
)

var plannedMoveReasons = map[multiraftv1.AutomaticMoveReason]string{
	multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_RACK:          moveReasonRack,
	multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_DISK:          moveReasonDisk,
	multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_REPLICA_COUNT: moveReasonReplicaCount,
	multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_TOPIC:         moveReasonTopic,

	multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_LEADER_PREFERENCE: moveReasonPreference,
}

var runningMoveReasons = map[metav1.MoveReason]string{
	metav1.MoveReason_MOVE_REASON_RACK:          moveReasonRack,
	metav1.MoveReason_MOVE_REASON_DISK:          moveReasonDisk,
	metav1.MoveReason_MOVE_REASON_REPLICA_COUNT: moveReasonReplicaCount,
	metav1.MoveReason_MOVE_REASON_TOPIC:         moveReasonTopic,

	metav1.MoveReason_MOVE_REASON_LEADER_PREFERENCE: moveReasonPreference,
}

func (c *Console) fetchRebalancing(ctx context.Context) (*multiraftv1.DescribeRebalancingResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderQueryTimeout)
	defer cancel()

	return c.cfg.Services.DescribeRebalancing(ctx, &multiraftv1.DescribeRebalancingRequest{})
}

// serveMoves serves the list of replica moves. The moves in progress come from this node's copy of
// the metadata, so the page lists them even if the metadata leader is unreachable.
func (c *Console) serveMoves(_ http.ResponseWriter, r *http.Request, _ *visitor) (*pageToRender, error) {
	awaitRefreshes(r.Context(), c.rebalancingCache.refreshIfStale(c), c.statsCache.refreshIfStale(c))
	rows := c.runningMoves()
	p := movesPage{Rebalancing: c.rebalancingCache.lastResult(), RunningCount: len(rows)}

	isRunning := make(map[partitionName]bool, len(rows))
	for _, row := range rows {
		isRunning[row.partitionName] = true
	}

	planned := p.Rebalancing.Value.GetPlanned()
	p.UnlistedCount = int(planned.GetCount()) - len(planned.GetMoves())
	for _, m := range planned.GetMoves() {
		name := partitionName{Topic: m.GetTopic(), Partition: m.GetPartition(), IsCoordinator: m.GetCoordinator()}
		if isRunning[name] {
			continue // the cached plan is older than the metadata
		}

		rows = append(rows, moveRow{
			partitionName: name,
			From:          []raftcore.NodeID{raftcore.NodeID(m.GetFromNode())},
			To:            []raftcore.NodeID{raftcore.NodeID(m.GetToNode())},
			Bytes:         int64(m.GetBytes()),
			Reason:        plannedMoveReasons[m.GetReason()],
			IsPlanned:     true,
		})
	}

	p.Moves = searchAndPaginate(rows, r, moveRow.topicName)
	return &pageToRender{templateName: "moves", title: "Replica moves", autoRefresh: true, templateData: p}, nil
}

// PlannedCount returns the number of planned moves, listed or not.
func (p movesPage) PlannedCount() int { return p.Moves.TotalRows - p.RunningCount + p.UnlistedCount }

// runningMoves returns the replica moves in progress, ordered by partition.
func (c *Console) runningMoves() (rows []moveRow) {
	meta := c.cfg.Meta()
	stats := cmp.Or(c.statsCache.lastResult().Value, &clusterStats{})
	live := c.liveNodes()
	isLive := func(n raftcore.NodeID) bool { return slices.Contains(live, uint64(n)) }

	meta.Groups(func(g metadata.Group) bool {
		if !g.Moving {
			return true
		}

		standing, _ := findRaftGroupStatus(stats.raftGroupStatuses, g.ID)
		row := moveRow{
			partitionName: partitionNameOf(meta, g),
			From:          nodesOnlyIn(g.Current, g.Open.Voters),
			To:            nodesOnlyIn(g.Open.Voters, g.Current),
			DownNodes:     slices.DeleteFunc(memberNodes(g.Open.Voters), isLive),
			Bytes:         standing.Bytes,
		}

		row.Reason = describeMoveReason(meta, g, row, isLive)
		rows = append(rows, row)
		return true
	})

	slices.SortFunc(rows, func(a, b moveRow) int { return a.compare(b.partitionName) })
	return rows
}

// nodesOnlyIn returns the nodes of the replicas that are in members but not in others.
func nodesOnlyIn(members, others []metadata.Member) []raftcore.NodeID {
	return memberNodes(slices.DeleteFunc(slices.Clone(members), func(m metadata.Member) bool {
		return slices.Contains(others, m)
	}))
}

// describeMoveReason returns the reason for a move in progress. The metadata records the reason only
// for rebalancing and corruption, so the other reasons are inferred from the state of the nodes.
func describeMoveReason(meta *metadata.State, g metadata.Group, row moveRow, isLive func(raftcore.NodeID) bool) string {
	isDraining := func(id raftcore.NodeID) bool {
		n, _ := meta.Node(id)
		return n.GetState() == metav1.NodeState_NODE_STATE_DRAINING
	}

	switch {
	case g.Open.Automatic():
		return runningMoveReasons[g.Open.Reason]
	case g.Open.Damage != "":
		return "the replica is corrupt"
	case slices.ContainsFunc(row.From, isDraining):
		return "the source node is draining"
	case slices.ContainsFunc(row.From, func(id raftcore.NodeID) bool { return !isLive(id) }):
		return "the source node is down"
	case len(row.From) != len(row.To):
		return "the number of replicas changes"
	case g.Pinned:
		return "an operator chose the nodes"
	}
	return ""
}
