package lag

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// lagQueryTimeout limits how long one round of lag queries waits for the other nodes.
const lagQueryTimeout = 2 * time.Second

// LocalNode is the part of dispatch.Core that lag measurement uses.
type LocalNode interface {
	Node() raftcore.NodeID
	Table() *dispatch.Table
	View() (store.View, error)
	Leader(raftcore.GroupID) dispatch.Leader
	Liveness() *dispatch.Liveness
	Time() actors.Time
}

// Cluster gives a [Monitor] access to the consumer group coordinators and to other nodes.
type Cluster interface {
	// CoordinatedGroups lists the consumer groups of all coordinators that this node leads.
	CoordinatedGroups(context.Context) []coordinator.GroupActivity
	// DescribeGroups describes consumer groups without their lag, in any order. It omits a consumer
	// group that this node no longer coordinates.
	DescribeGroups(ctx context.Context, names []string) []*multiraftv1.DescribeConsumerGroupResponse
	// RaftGroupOf returns the Raft group of a partition.
	RaftGroupOf(t *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error)
	// ReplicaNodes returns the nodes that have a replica of a Raft group.
	ReplicaNodes(*dispatch.Table, raftcore.GroupID) []raftcore.NodeID
	// MeasureLagOnNode sends lag queries to another node.
	MeasureLagOnNode(
		context.Context, raftcore.NodeID, *multiraftv1.MeasureLagRequest,
	) (*multiraftv1.MeasureLagResponse, error)
}

// Monitor measures the lag of consumer groups by querying the nodes that hold their partitions.
type Monitor struct {
	tracker   *Tracker
	localNode LocalNode
	cluster   Cluster
	tracer    actors.Tracer
}

// NewMonitor returns a monitor that keeps its periodic results in w. tracer may be nil.
func NewMonitor(w *Tracker, core LocalNode, cluster Cluster, tracer actors.Tracer) *Monitor {
	return &Monitor{tracker: w, localNode: core, cluster: cluster, tracer: tracer}
}

// Run measures the lag of the consumer groups that this node coordinates, once per interval, until
// ctx ends.
func (mon *Monitor) Run(ctx context.Context) {
	t := time.NewTicker(mon.tracker.measurementInterval)
	defer t.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			mon.tracker.storeMeasurements(mon.MeasureCoordinatedGroups(ctx))
		}
	}
}

// MeasureCoordinatedGroups measures the lag of the consumer groups that this node coordinates, as far
// as they fit into trackedOffsetsMax.
func (mon *Monitor) MeasureCoordinatedGroups(
	ctx context.Context,
) (groups []*multiraftv1.DescribeConsumerGroupResponse, all []*Measurement, selection Selection) {
	selection = selectGroups(mon.cluster.CoordinatedGroups(ctx), time.Now())
	groups = mon.cluster.DescribeGroups(ctx, selection.names)
	slices.SortFunc(groups, func(a, b *multiraftv1.DescribeConsumerGroupResponse) int {
		return selection.byName[a.GetGroup()].rank - selection.byName[b.GetGroup()].rank
	})
	return groups, mon.MeasureConsumerGroups(ctx, groups), selection
}

// MeasureConsumerGroups fills in the lag and its likely cause for every partition of the given
// consumer groups.
func (mon *Monitor) MeasureConsumerGroups(
	ctx context.Context, groups []*multiraftv1.DescribeConsumerGroupResponse,
) []*Measurement {
	all := mon.prepareQueries(groups)
	leaders := map[raftcore.NodeID][]*Measurement{}
	for _, st := range all {
		if l := mon.localNode.Leader(st.RaftGroup); l.Node != 0 {
			leaders[l.Node] = append(leaders[l.Node], st)
		}
	}

	mon.queryNodes(ctx, leaders)
	mon.queryNodes(ctx, mon.queriesForFollowers(all))
	for _, st := range all {
		st.computeLag()
		st.computeTotalLag()
	}

	clearLagOfPausedTopics(all, mon.tracker.stallTime())
	for _, st := range all {
		mon.tracker.diagnoseLagCause(st)
	}

	mon.tracker.propagateSlowConsumerCause(all)
	estimateCatchUpTimes(all)
	for _, g := range groups {
		// Notes beyond the limit can be dropped silently, because the response also has the lag
		// cause of each partition.
		g.Notes, _ = findingsToHealthNotes(lagFindingsOf(g, needsAttention))
	}
	return all
}

// FindFetches asks every live replica of a consumer group's positions about the fetches of their members.
func (mon *Monitor) FindFetches(ctx context.Context, group *multiraftv1.DescribeConsumerGroupResponse) []*Measurement {
	all := mon.prepareQueries([]*multiraftv1.DescribeConsumerGroupResponse{group})
	table, byNode := mon.localNode.Table(), map[raftcore.NodeID][]*Measurement{}
	for _, st := range all {
		for _, n := range mon.cluster.ReplicaNodes(table, st.RaftGroup) {
			if n == mon.localNode.Node() || mon.localNode.Liveness().Alive(n) {
				byNode[n] = append(byNode[n], st)
			}
		}
	}

	mon.queryNodes(ctx, byNode)
	return all
}

// queriesForFollowers returns the lag queries to repeat on follower replicas, by node. A query is
// repeated if its partition is lagging and the leader has seen no recent fetch from the assigned
// member. That member may have been redirected to a follower. For a member with an unread partition,
// the fetches matter even where it has no lag; see clearLagOfPausedTopics.
func (mon *Monitor) queriesForFollowers(all []*Measurement) map[raftcore.NodeID][]*Measurement {
	table := mon.localNode.Table()
	others := map[raftcore.NodeID][]*Measurement{}
	hasUnread := map[memberKey]bool{}
	for _, st := range findUnreadPartitions(all, mon.tracker.stallTime()) {
		if st.LeaderResponse.GetNext() < st.LeaderResponse.GetEnd() {
			hasUnread[st.member()] = true
		}
	}

	for _, st := range all {
		isCaughtUp := st.LeaderResponse.GetNext() == st.LeaderResponse.GetEnd()
		if st.LeaderResponse == nil || isCaughtUp && !hasUnread[st.member()] || st.query.GetMemberId() == "" ||
			st.SinceLastFetch >= 0 && st.SinceLastFetch < mon.tracker.measurementInterval {
			continue
		}

		leader := mon.localNode.Leader(st.RaftGroup).Node
		for _, n := range mon.cluster.ReplicaNodes(table, st.RaftGroup) {
			if n != leader && (n == mon.localNode.Node() || mon.localNode.Liveness().Alive(n)) {
				others[n] = append(others[n], st)
			}
		}
	}
	return others
}

// prepareQueries returns a Measurement with a lag query for each partition of each consumer group.
func (mon *Monitor) prepareQueries(groups []*multiraftv1.DescribeConsumerGroupResponse) (all []*Measurement) {
	table := mon.localNode.Table()
	for _, g := range groups {
		members := map[string]*multiraftv1.ConsumerGroupMember{}
		for _, m := range g.GetMembers() {
			members[m.GetMemberId()] = m
		}

		for _, p := range g.GetPositions() {
			id, err := mon.cluster.RaftGroupOf(table, p.GetTopicId(), p.GetPartition())
			if err != nil {
				continue // the topic was just deleted, or is not in the local metadata yet
			}

			q := &multiraftv1.LagQuestion{GroupId: uint64(id), Committed: p.Committed}
			if m := members[p.GetMemberId()]; m != nil {
				q.MemberId = m.GetMemberId()
				q.ClientId = m.GetClientId()
				q.Host = hostOf(m)
			}

			if time.Since(time.UnixMilli(p.GetCommittedTimeMs())) < tracedAppendTTL {
				q.ConsumerGroup = g.GetGroup()
				q.CommittedTimeMs = p.GetCommittedTimeMs()
			}

			st := &Measurement{
				key:            groupPartitionKey{g.GetGroup(), p.GetTopicId(), p.GetPartition()},
				RaftGroup:      id,
				groupState:     g.GetState(),
				Position:       p,
				query:          q,
				SinceLastFetch: -1,
			}

			mon.tracker.useCachedAppendTime(st)
			all = append(all, st)
		}
	}
	return all
}

// queryNodes sends the lag queries to all nodes concurrently, at most QueriesPerRPCMax per call.
// Queries to a node that does not respond in time get no result.
func (mon *Monitor) queryNodes(ctx context.Context, byNode map[raftcore.NodeID][]*Measurement) {
	ctx, cancel := context.WithTimeout(ctx, lagQueryTimeout)
	defer cancel()

	var wg sync.WaitGroup
	var mu sync.Mutex // guards the measurements, because several nodes may update the same one
	for n, all := range byNode {
		for some := range slices.Chunk(all, QueriesPerRPCMax) {
			wg.Go(func() {
				resp, err := mon.queryNode(ctx, n, some)
				if err != nil || len(resp.GetAnswers()) != len(some) {
					return
				}

				mu.Lock()
				defer mu.Unlock()

				for i, a := range resp.GetAnswers() {
					some[i].mergeResponse(a, resp.GetNowMs())
				}
			})
		}
	}

	wg.Wait()
}

func (mon *Monitor) queryNode(
	ctx context.Context, n raftcore.NodeID, all []*Measurement,
) (*multiraftv1.MeasureLagResponse, error) {
	req := &multiraftv1.MeasureLagRequest{}
	for _, st := range all {
		req.Questions = append(req.Questions, st.query)
	}
	if n == mon.localNode.Node() {
		return mon.MeasureLocalReplicas(req)
	}
	return mon.cluster.MeasureLagOnNode(ctx, n, req)
}
