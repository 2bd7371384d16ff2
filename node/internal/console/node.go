package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

// nodePage is the template data of a node's page.
type nodePage struct {
	nodeStats
	Stats           cachedResult[*clusterStats]
	AllNodes        []*metav1.Node
	IsMetadataVoter bool
	OutOfSyncCount  int
	Bytes           int64 // total size of the partitions that have a replica on the node
	Replicas        pagedList[replicaRow]
}

// partitionName identifies a partition in a table.
type partitionName struct {
	Topic     string
	Partition uint32
	IsDeleted bool // the topic is deleted, and its replicas are kept so that it can be undeleted
	// IsCoordinator is set for a coordinator, which has no page. A topic can have the same name.
	IsCoordinator bool
}

func partitionNameOf(meta *metadata.State, g metadata.Group) partitionName {
	_, isDeleted := meta.DeletedTopic(g.Topic.GetTopicId())
	return partitionName{g.Topic.GetName(), g.Partition, isDeleted, g.Coordinates()}
}

func (p partitionName) topicName() string { return p.Topic }

// compare orders partitions by topic and number, followed by coordinators and deleted topics.
func (p partitionName) compare(other partitionName) int {
	return cmp.Or(
		compareTrueFirst(!p.IsDeleted, !other.IsDeleted),
		compareTrueFirst(!p.IsCoordinator, !other.IsCoordinator),
		strings.Compare(p.Topic, other.Topic),
		cmp.Compare(p.Partition, other.Partition))
}

func compareTrueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// The states of a replica on a node's page.
const (
	replicaInSync    = "in sync"
	replicaOutOfSync = "out of sync"
	replicaDown      = "down"
	replicaMovingIn  = "moving in"
	replicaMovingOut = "moving out"
)

// replicaRow is one replica on a node.
type replicaRow struct {
	partitionName
	inspect.GroupSummary
	HasStatus bool   // GroupSummary is known
	State     string // empty if the replica has not been queried yet
}

func (r replicaRow) needsAttention() bool { return r.State != "" && r.State != replicaInSync }

// serveNode serves the page of one node. It needs no response from that node.
func (c *Console) serveNode(_ http.ResponseWriter, r *http.Request, _ *visitor) (*pageToRender, error) {
	id, err := strconv.ParseUint(cmp.Or(r.FormValue("id"), strconv.FormatUint(uint64(c.cfg.Node), 10)), 10, 32)
	meta := c.cfg.Meta()
	node, exists := meta.Node(raftcore.NodeID(id))
	if err != nil || !exists {
		return nil, status.Errorf(codes.NotFound, "the cluster has no node with the ID %.40q", r.FormValue("id"))
	}

	awaitRefreshes(r.Context(), c.statsCache.refreshIfStale(c))
	p := nodePage{Stats: c.statsCache.lastResult(), AllNodes: meta.Nodes()}
	stats := cmp.Or(p.Stats.Value, &clusterStats{})
	p.nodeStats = nodeStats{
		Node:        node,
		IsUp:        slices.Contains(c.liveNodes(), id),
		IsLocalNode: raftcore.NodeID(id) == c.cfg.Node,
	}

	if i := slices.IndexFunc(stats.Nodes, func(n nodeStats) bool { return n.GetNodeId() == id }); i >= 0 {
		p.StatusResponse = stats.Nodes[i].StatusResponse
		p.IsUp = p.IsUp && stats.Nodes[i].IsUp
	}

	p.Replicas = searchAndPaginate(p.collectReplicas(meta, stats), r, replicaRow.topicName)
	return &pageToRender{
		templateName: "node",
		title:        "Node " + strconv.FormatUint(id, 10),
		autoRefresh:  true,
		templateData: p,
	}, nil
}

// collectReplicas returns the node's replicas, those that are not in sync first, and sets the
// totals of the page.
func (p *nodePage) collectReplicas(meta *metadata.State, stats *clusterStats) (rows []replicaRow) {
	id := raftcore.NodeID(p.GetNodeId())
	for _, g := range meta.GroupsOnNode(id) {
		if g.Kind == metadata.KindMetadata {
			p.IsMetadataVoter = true
			continue
		}

		row := replicaRow{partitionName: partitionNameOf(meta, g.Group)}
		row.GroupSummary, row.HasStatus = findRaftGroupStatus(stats.raftGroupStatuses, g.ID)
		isOutOfSync := slices.Contains(stats.outOfSyncNodes[g.ID], id)
		switch {
		case row.IsDeleted: // the replica does not run, so it has no state
		case !p.IsUp:
			row.State = replicaDown
		case !slices.Contains(g.DesiredNodes(), id):
			row.State = replicaMovingOut
		case !slices.Contains(memberNodes(g.Current), id):
			row.State = replicaMovingIn
		case isOutOfSync:
			row.State = replicaOutOfSync
			p.OutOfSyncCount++
		case row.HasStatus:
			row.State = replicaInSync
		}

		if row.Leader == id && !p.IsUp {
			row.Leader = 0 // the other replicas have not noticed the failure yet
		}
		if row.Leader == id {
			p.LeaderCount++
		}

		p.Bytes += row.Bytes
		rows = append(rows, row)
	}

	slices.SortFunc(rows, func(a, b replicaRow) int {
		return cmp.Or(compareTrueFirst(a.needsAttention(), b.needsAttention()), a.compare(b.partitionName))
	})
	return rows
}

func memberNodes(members []metadata.Member) []raftcore.NodeID {
	nodes := make([]raftcore.NodeID, len(members))
	for i, m := range members {
		nodes[i] = m.Node
	}
	return nodes
}
