package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// Limits of asking all nodes.
const (
	nodesAskedAtOnceMax = 16
	reasonsPerKindMax   = 20 // of one kind in one health answer; the rest is counted
)

// viewService knows what other nodes say of their replicas. The services that need it embed it.
type viewService struct{ *seam }

// statusService answers questions about nodes, groups and the cluster.
type statusService struct{ *viewService }

// askNodes asks nodes for their own view, of some groups or, with none, of all. Those that do not answer in
// time are missing in the result.
func (s *viewService) askNodes(ctx context.Context, nodes []raftcore.NodeID, groups []uint64) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	return s.askAll(ctx, nodes, &multiraftv1.NodeStatusRequest{GroupIds: groups})
}

// askAll asks nodes, and through those that answer the others that they hear.
func (s *viewService) askAll(ctx context.Context, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	answers := s.askEach(ctx, nodes, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, req)
	})
	s.askThrough(ctx, answers, nodes, req)
	return answers
}

func (s *viewService) askEach(ctx context.Context, nodes []raftcore.NodeID, ask func(context.Context, raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error)) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var mu sync.Mutex
	answers := make(map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, len(nodes))
	turns := make(chan struct{}, nodesAskedAtOnceMax)
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			resp, err := ask(ctx, n)
			if err != nil || raftcore.NodeID(resp.GetNodeId()) != n { // another node may have its address now
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[n] = resp
		})
	}
	wg.Wait()
	return answers
}

func (s *viewService) askNode(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	if n == s.core.Node() {
		return s.nodeStatus(ctx, req), nil
	}
	return at(access.AsNode(ctx), s.seam, originOf(ctx), n, lostHarmless, func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.NodeStatusResponse, error) {
		return multiraftv1.NewAdminServiceClient(conn).NodeStatus(ctx, req)
	})
}

// census is the cluster as its nodes describe it at one moment.
type census struct {
	self    raftcore.NodeID // who looks
	meta    *metadata.State
	raised  raftcore.Version // what this node may use, which the metadata say a moment later
	nodes   []*metav1.Node   // as registered
	answers map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	groups  []groupState // ascending; the metadata group is the first
}

// groupState is what all answers together say about one group.
type groupState struct {
	id   raftcore.GroupID
	what string // for people
	// topic and partition of it; empty for the metadata group.
	topic     string
	partition int
	leader    raftcore.NodeID
	members   []raftcore.NodeID // who should have a replica
	missing   []raftcore.NodeID // of these, who has none that runs
	removed   []raftcore.NodeID // of the missing, who was removed from the cluster and never comes back
	lost      bool              // it will never have a leader again
	placed    metadata.Group    // zero for the metadata group
	voters    []raftcore.NodeID // as the leader knows them, like what follows
	lagging   []raftcore.NodeID
	joint     bool
	failed    []*multiraftv1.ReplicaStatus
	damaged   []*multiraftv1.ReplicaStatus // not among the failed
	differ    []raftcore.NodeID            // whose replica has made another state of the same entries than the leader's
	fullest   *multiraftv1.ReplicaStatus   // of those that run, the one whose records go furthest
}

func (s *viewService) census(ctx context.Context) *census {
	t := s.core.Table()
	c := &census{self: s.core.Node(), nodes: t.Meta.Nodes(), meta: t.Meta, raised: s.core.Version()}
	all, heard := []raftcore.NodeID{c.self}, []raftcore.NodeID{c.self}
	for _, n := range c.nodes {
		id := raftcore.NodeID(n.GetNodeId())
		if id == c.self {
			continue
		}
		all = append(all, id)
		if s.core.Liveness().Alive(id) {
			heard = append(heard, id)
		}
	}
	everything := new(multiraftv1.NodeStatusRequest)
	c.answers = s.askEach(ctx, heard, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, everything)
	})
	s.askThrough(ctx, c.answers, all, everything)
	byGroup := map[raftcore.GroupID][]*multiraftv1.ReplicaStatus{}
	for _, n := range all {
		for _, st := range c.answers[n].GetReplicas() {
			byGroup[raftcore.GroupID(st.GetGroupId())] = append(byGroup[raftcore.GroupID(st.GetGroupId())], st)
		}
	}
	removed := func(n raftcore.NodeID) bool {
		_, ok := t.Meta.Removed(n)
		return ok
	}
	count := func(g groupState) {
		g.members = s.nodesOf(t, g.id)
		g = judge(g, byGroup[g.id])
		g.removed = slices.DeleteFunc(slices.Clone(g.missing), func(n raftcore.NodeID) bool { return !removed(n) })
		if placed, ok := t.Meta.Group(g.id); ok {
			g.placed = placed
			g.lost = g.leader == 0 && isLost(&placed, byGroup[g.id], removed)
		}
		c.groups = append(c.groups, g)
	}
	count(groupState{id: raftcore.MetadataGroup, what: "the metadata Raft group"})
	for _, topic := range t.Meta.Topics() {
		for i, p := range topic.GetPartitions() {
			count(groupState{id: raftcore.GroupID(p.GetGroupId()), topic: topic.GetName(), partition: i,
				what: fmt.Sprintf("Raft group %d (topic %s, partition %d)", p.GetGroupId(), topic.GetName(), i)})
		}
	}
	for i, p := range t.Meta.Coordinators().GetPartitions() {
		count(groupState{id: raftcore.GroupID(p.GetGroupId()), topic: metadata.CoordinatorsName, partition: i,
			what: fmt.Sprintf("Raft group %d (consumer group coordinator %d)", p.GetGroupId(), i)})
	}
	slices.SortFunc(c.groups, func(a, b groupState) int { return cmp.Compare(a.id, b.id) })
	return c
}

// judge completes g from what its replicas say. The newest leader counts: an older one may not know yet.
func judge(g groupState, replicas []*multiraftv1.ReplicaStatus) groupState {
	var leader *multiraftv1.ReplicaStatus
	runs := map[raftcore.NodeID]bool{}
	for _, st := range replicas {
		if st.GetDamage() != "" {
			g.damaged = append(g.damaged, st)
		} else if st.GetFailure() != "" {
			g.failed = append(g.failed, st)
		}
		if st.GetFailure() != "" {
			continue
		}
		runs[raftcore.NodeID(st.GetNodeId())] = true
		if st.GetHighWatermark() >= g.fullest.GetHighWatermark() {
			g.fullest = st
		}
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= leader.GetTerm() {
			leader = st
		}
	}
	if leader != nil {
		g.leader = raftcore.NodeID(leader.GetNodeId())
		g.voters, g.lagging, g.joint = nodeIDs(leader.GetVoters()), nodeIDs(leader.GetLagging()), leader.GetJoint()
		g.members = append(slices.Clone(g.voters), nodeIDs(leader.GetLearners())...)
		g.differ = differing(leader, replicas)
	}
	for _, n := range g.members {
		if !runs[n] {
			g.missing = append(g.missing, n)
		}
	}
	return g
}

// isLost says whether a group without a leader can never have one again, because most of its voters went with removed nodes. A
// candidate counts the voters that it knows, which may be newer ones than metadata has: so every replica that is left has to
// answer, and to agree.
func isLost(g *metadata.Group, replicas []*multiraftv1.ReplicaStatus, removed func(raftcore.NodeID) bool) bool {
	mostGone := func(voters []raftcore.NodeID) bool {
		left := slices.DeleteFunc(slices.Clone(voters), removed)
		return len(left) < len(voters)/2+1
	}
	var current []raftcore.NodeID
	for _, m := range g.Current {
		current = append(current, m.Node)
	}
	if !mostGone(current) {
		return false
	}
	for _, m := range g.Placed() {
		if removed(m.Node) {
			continue
		}
		i := slices.IndexFunc(replicas, func(st *multiraftv1.ReplicaStatus) bool { return st.GetNodeId() == uint64(m.Node) })
		if i < 0 || replicas[i].GetFailure() != "" || !mostGone(nodeIDs(replicas[i].GetVoters())) {
			return false
		}
	}
	return true
}

func nodeIDs(numbers []uint64) []raftcore.NodeID {
	ids := make([]raftcore.NodeID, len(numbers))
	for i, n := range numbers {
		ids[i] = raftcore.NodeID(n)
	}
	return ids
}

// ClusterStatus asks all nodes, and says what it saw.
func (s *statusService) ClusterStatus(ctx context.Context, req *multiraftv1.ClusterStatusRequest) (*multiraftv1.ClusterStatusResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	if resp, ok, err := asLeaderSees(ctx, s.seam, func(ctx context.Context, leader multiraftv1.AdminServiceClient) (*multiraftv1.ClusterStatusResponse, error) {
		return leader.ClusterStatus(ctx, req)
	}); ok || err != nil {
		return resp, s.refused(err)
	}
	c := s.census(ctx)
	resp := &multiraftv1.ClusterStatusResponse{ClusterId: s.cfg.Cluster, MetadataLeader: uint64(c.groups[0].leader), Groups: uint32(len(c.groups)), Version: uint32(c.meta.Version()), Recovery: s.cfg.Recovery}
	placed := c.placed()
	for _, n := range c.nodes {
		resp.Nodes = append(resp.Nodes, c.node(n, placed))
	}
	for _, g := range c.groups {
		if g.leader == 0 {
			resp.Leaderless = append(resp.Leaderless, uint64(g.id))
		}
		if len(g.missing) > 0 {
			resp.UnderReplicated = append(resp.UnderReplicated, uint64(g.id))
		}
	}
	return resp, nil
}

// placed counts the replicas that nodes should have, the metadata group's included.
func (c *census) placed() map[raftcore.NodeID]int {
	placed := map[raftcore.NodeID]int{}
	for _, n := range c.nodes {
		placed[raftcore.NodeID(n.GetNodeId())]++
	}
	for _, g := range c.groups {
		for _, m := range g.placed.Current {
			placed[m.Node]++
		}
	}
	return placed
}

// node describes a node. One that does not answer has what was placed there.
func (c *census) node(n *metav1.Node, placed map[raftcore.NodeID]int) *multiraftv1.NodeInfo {
	answer, alive := c.answers[raftcore.NodeID(n.GetNodeId())]
	info := &multiraftv1.NodeInfo{NodeId: n.GetNodeId(), ClientAddr: n.GetClientAddr(), PeerAddr: n.GetPeerAddr(), Rack: n.GetRack(),
		Alive: alive, Replicas: uint32(len(answer.GetReplicas())), Draining: n.GetState() == metav1.NodeState_NODE_STATE_DRAINING,
		Version: max(n.GetRules(), uint32(raftcore.Version2))}
	if !alive {
		info.Replicas = uint32(placed[raftcore.NodeID(n.GetNodeId())])
	}
	for _, g := range c.groups {
		if uint64(g.leader) == n.GetNodeId() {
			info.Leaders++
		}
	}
	return info
}

// reasonList keeps the first few reasons of a kind and counts the rest.
type reasonList struct {
	kept []*multiraftv1.HealthReason
	more int
}

func (l *reasonList) add(what, why, try string) {
	if len(l.kept) == reasonsPerKindMax {
		l.more++
		return
	}
	l.kept = append(l.kept, &multiraftv1.HealthReason{What: what, Why: why, Try: try})
}

func (l *reasonList) all() []*multiraftv1.HealthReason {
	if l.more == 0 {
		return l.kept
	}
	last := l.kept[len(l.kept)-1]
	return append(l.kept, &multiraftv1.HealthReason{What: fmt.Sprintf("%d more like this", l.more), Why: last.GetWhy(), Try: last.GetTry()})
}
