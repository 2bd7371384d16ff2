package controller

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// testCluster runs a controller on node 1 against a fake cluster. It uses the real metadata state
// machine. Commands commit immediately, and replica moves finish in one tick. Actors run only
// during the tick method.
type testCluster struct {
	t                     testing.TB
	dispatcher            *queueDispatcher
	system                *actor.ActorSystem
	controllerPID         *actor.PID
	metadataReplicaPID    *actor.PID
	routerPID             *actor.PID
	metadataStateMachine  *metadata.StateMachine
	healthFindings        actors.PublishedFindings
	isMetadataLeader      bool
	metadataTerm          uint64
	metadataVoters        []raftcore.NodeID
	ticksSinceLastMessage map[raftcore.NodeID]int
	stoppingNodes         []raftcore.NodeID
	possiblyDownNodes     []raftcore.NodeID
	demotedNodes          []raftcore.NodeID
	groups                map[raftcore.GroupID]*testRaftGroup
	// nodeReportMutators modifies a node's status report before it is sent.
	nodeReportMutators map[raftcore.NodeID]func(*raftv1.NodeReport)
	// blockReplicaMoves keeps replica moves from finishing.
	blockReplicaMoves bool
	// ignoreLeaderTransfers makes leaders ignore leadership transfer requests.
	ignoreLeaderTransfers bool
	// delayLeaderTransfers queues leadership transfer requests in delayedLeaderTransfers, for the
	// test to apply.
	delayLeaderTransfers   bool
	delayedLeaderTransfers []*LeaderTransferRequest
	// controllerActionLog lists the commands and leadership transfers that the Controller has
	// issued.
	controllerActionLog []string
	// clusterVersion is the cluster version with which commands are applied.
	clusterVersion raftcore.Version
	// clusterTime is the wall-clock time according to a majority of nodes.
	clusterTime actors.Time
}

type testRaftGroup struct {
	leader              raftcore.NodeID
	term                uint64
	members             []metadata.Member
	appliedReplicaSetID uint64
	laggingReplicas     []uint64
	// isBusy makes bytes grow with each report.
	isBusy bool
	bytes  uint64
	// bytesPerSecond makes clientBytes grow, which starts again in each term.
	bytesPerSecond, clientBytes, countedTerm uint64
}

const testElectionTicks = 10

// newTestCluster registers one node per element of racks, numbered from 1. The first three are the
// metadata voters.
func newTestCluster(t testing.TB, replaceAfterTicks int, racks ...string) *testCluster {
	t.Helper()
	r := &testCluster{
		t:                     t,
		dispatcher:            &queueDispatcher{},
		isMetadataLeader:      true,
		metadataTerm:          5,
		metadataVoters:        []raftcore.NodeID{1, 2, 3},
		ticksSinceLastMessage: map[raftcore.NodeID]int{},
		groups:                map[raftcore.GroupID]*testRaftGroup{},
		nodeReportMutators:    map[raftcore.NodeID]func(*raftv1.NodeReport){},
	}

	v, err := store.NewMem().View()
	if err != nil {
		t.Fatal(err)
	}

	r.metadataStateMachine, err = metadata.Open(v, store.StateMachineKeyPrefix(raftcore.MetadataGroup, 1))
	if err != nil {
		t.Fatal(err)
	}

	for i, rack := range racks {
		r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{
				NodeId:      uint64(i + 1),
				StoreId:     fmt.Sprint("s", i),
				StartNumber: 1,
				Rack:        rack,
				ClientAddr:  fmt.Sprintf("node%d:1", i+1),
			}}},
		})
	}

	silent := slog.New(slog.NewTextHandler(io.Discard, nil))
	r.system = actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return silent }))
	opts := []actor.PropsOption{actor.WithDispatcher(r.dispatcher)}
	r.metadataReplicaPID = r.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if m, ok := ctx.Message().(*actors.Propose); ok {
			r.handleProposal(m)
		}
	}, opts...))

	stopped := false
	r.routerPID = r.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch m := ctx.Message().(type) {
		case *actor.Started:
			r.controllerPID = ctx.Spawn(Props(
				actors.ControllerConfig{
					ReplaceAfterTicks:   replaceAfterTicks,
					Coordinators:        -1, // a test creates them if it needs them
					MinuteTicks:         100,
					SlowRoundTripMillis: 500,
					Node:                1,
					ElectionTicks:       testElectionTicks,
					Findings:            &r.healthFindings,
					Counters:            &actors.Counters{},
					Logger:              silent,
				}, opts...))
		case *actor.Stopped:
			stopped = true
		case *LeaderTransferRequest:
			r.handleTransferRequest(m)
		}
	}, opts...))

	r.dispatcher.runQueued()
	t.Cleanup(func() {
		r.system.Root.Stop(r.routerPID)
		r.dispatcher.runQueued()
		if !stopped {
			t.Error("the controller's parent is still running after Stop(), want it stopped")
		}
	})
	return r
}

func (r *testCluster) applyMetadataCommand(c *metav1.Command) raftcore.Outcome {
	r.t.Helper()
	payload, err := proto.Marshal(c)
	if err != nil {
		r.t.Fatal(err)
	}
	return r.metadataStateMachine.Apply(raftcore.Position{Index: 2, Term: 1},
		&raftcore.Entry{Version: r.clusterVersion, Payloads: [][]byte{payload}}, new(store.Batch))[0]
}

func (r *testCluster) handleProposal(m *actors.Propose) {
	var c metav1.Command
	if err := proto.Unmarshal(m.Payload, &c); err != nil {
		r.t.Fatal(err)
	}

	out := r.applyMetadataCommand(&c)
	switch c := c.GetCommand().(type) {
	case *metav1.Command_SetTarget:
		r.controllerActionLog = append(r.controllerActionLog,
			fmt.Sprintf("target %d %v %v", c.SetTarget.GetGroupId(), c.SetTarget.GetVoters(), out.Verdict))
	case *metav1.Command_GroupSettled:
		r.controllerActionLog = append(r.controllerActionLog,
			fmt.Sprintf("settled %d %v", c.GroupSettled.GetGroupId(), out.Verdict))
	}

	m.Reply.OnProposalResult(actors.ProposeResult{Outcome: out})
}

func (r *testCluster) handleTransferRequest(m *LeaderTransferRequest) {
	r.controllerActionLog = append(r.controllerActionLog, fmt.Sprintf("transfer %d from %d", m.Group, m.LeaderNode))
	if r.delayLeaderTransfers {
		r.delayedLeaderTransfers = append(r.delayedLeaderTransfers, m)
		return
	}
	r.applyLeaderTransfer(m)
}

func (r *testCluster) applyLeaderTransfer(m *LeaderTransferRequest) {
	g := r.groups[m.Group]
	if r.ignoreLeaderTransfers || g.leader != m.LeaderNode || g.term != m.Term {
		return
	}

	for _, member := range g.members {
		if member.Node != g.leader && r.ticksSinceLastMessage[member.Node] < 15 &&
			(m.TargetReplica == 0 || m.TargetReplica == member.ID) {
			g.leader = member.Node
			g.term++
			return
		}
	}
}

// createTopic creates a topic and returns the IDs of its partitions' Raft groups. The first replica
// of each Raft group is the leader.
func (r *testCluster) createTopic(name string, partitions, replicas uint32) []raftcore.GroupID {
	r.t.Helper()
	out := r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Partitions: partitions, Replicas: replicas, RequestId: fmt.Appendf(nil, "%016s", name)}}})
	topic, ok := out.Value.(*metav1.Topic)
	if !ok {
		r.t.Fatalf("CreateTopic(%q) = %v, want a topic", name, out.Value)
	}
	return r.startRaftGroups(topic)
}

func (r *testCluster) startRaftGroups(topic *metav1.Topic) (ids []raftcore.GroupID) {
	for _, p := range topic.GetPartitions() {
		g := metadata.RaftGroupOfPartition(p)
		r.groups[g.ID] = &testRaftGroup{leader: g.Current[0].Node, term: 2, members: g.Current}
		ids = append(ids, g.ID)
	}
	return ids
}

// tick runs n ticks. Each tick finishes the pending replica moves, then sends the controller a
// ClusterTick and the nodes' status reports.
func (r *testCluster) tick(n int) {
	r.t.Helper()
	for range n {
		for node := range r.ticksSinceLastMessage {
			r.ticksSinceLastMessage[node]++
		}

		r.completeReplicaMoves()
		st := &actors.Status{Group: 1, Node: 1, Role: raftcore.Follower, Term: r.metadataTerm, Voters: r.metadataVoters}
		if r.isMetadataLeader {
			st.Role = raftcore.Leader
		}

		r.system.Root.Send(r.controllerPID, &ClusterTick{
			ClusterMetadata:       r.metadataStateMachine.State(),
			MetadataReplicaStatus: st,
			MetadataReplicaPID:    r.metadataReplicaPID,
			TicksSinceLastMessage: r.ticksSinceLastMessage,
			DeadAfterTicks:        15,
			StoppingNodes:         r.stoppingNodes,
			PossiblyDownNodes:     r.possiblyDownNodes,
			DemotedNodes:          r.demotedNodes,
			MajorityClockTime:     r.clusterTime,
		})

		for _, node := range r.metadataStateMachine.State().Nodes() {
			if id := raftcore.NodeID(node.GetNodeId()); r.ticksSinceLastMessage[id] == 0 {
				r.system.Root.Send(r.controllerPID, &NodeReportReceived{From: id, Report: r.buildNodeReport(id)})
			}
		}
		r.dispatcher.runQueued()
	}
}

func (r *testCluster) completeReplicaMoves() {
	if r.blockReplicaMoves {
		return
	}
	if t, ok := r.metadataStateMachine.State().Target(raftcore.MetadataGroup); ok {
		r.metadataVoters = t.Nodes()
	}

	for id, g := range r.groups {
		if t, ok := r.metadataStateMachine.State().Target(id); ok {
			g.members = t.Voters
			g.appliedReplicaSetID = t.ID
			if !slices.ContainsFunc(g.members, func(m metadata.Member) bool { return m.Node == g.leader }) {
				g.leader = g.members[0].Node
				g.term++
			}
		}
	}
}

func (r *testCluster) buildNodeReport(n raftcore.NodeID) *raftv1.NodeReport {
	rep := &raftv1.NodeReport{CountsClientBytes: true}
	for id, g := range r.groups {
		if g.leader != n {
			continue
		}

		if g.isBusy {
			g.bytes++
		}
		if g.countedTerm != g.term {
			g.countedTerm, g.clientBytes = g.term, 0
		}
		g.clientBytes += g.bytesPerSecond * 60 / testMinute

		led := &raftv1.LedGroup{
			Bytes:     g.bytes,
			GroupId:   uint64(id),
			Term:      g.term,
			TargetId:  g.appliedReplicaSetID,
			ConfState: &raftv1.ConfState{},
			Lagging:   g.laggingReplicas,

			ClientBytes: g.clientBytes,
		}

		for _, m := range g.members {
			led.ConfState.Voters = append(led.ConfState.Voters, uint64(m.ID))
			if m.Node == n {
				led.LeaderId = uint64(m.ID)
			}
		}

		rep.Led = append(rep.Led, led)
	}

	rep.LedCount = uint32(len(rep.GetLed()))
	if change := r.nodeReportMutators[n]; change != nil {
		change(rep)
	}
	return rep
}

func (r *testCluster) drainNode(n uint64) {
	r.t.Helper()
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetNodeState{
			SetNodeState: &metav1.SetNodeState{NodeId: n, State: metav1.NodeState_NODE_STATE_DRAINING},
		},
	})
}

func (r *testCluster) setReplicationFactor(topic uint64, replicas uint32) {
	r.t.Helper()
	r.clusterVersion = raftcore.Version3
	out := r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{TopicId: topic, Replicas: &replicas}},
	})
	if out.Verdict != raftcore.Accepted {
		r.t.Fatalf("AlterTopic(replication factor %d) = %v, want Accepted", replicas, out)
	}
}

func (r *testCluster) moveReplicas(g raftcore.GroupID, nodes ...uint64) {
	r.t.Helper()
	out := r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{
			SetTarget: &metav1.SetTarget{GroupId: uint64(g), Voters: nodes, Ordered: true},
		},
	})
	if out.Verdict != raftcore.Accepted {
		r.t.Fatalf("SetTarget(group %d, nodes %v) = %v, want Accepted", g, nodes, out)
	}
}

// confirmReplicaDeletions marks every pending replica deletion as done, on all nodes.
func (r *testCluster) confirmReplicaDeletions() {
	r.t.Helper()
	for _, n := range r.metadataStateMachine.State().Nodes() {
		for _, old := range r.metadataStateMachine.State().Removals(raftcore.NodeID(n.GetNodeId())) {
			r.applyMetadataCommand(&metav1.Command{
				Command: &metav1.Command_ReplicaGone{ReplicaGone: &metav1.ReplicaGone{
					NodeId: n.GetNodeId(), GroupId: uint64(old.Group), ReplicaId: uint64(old.Replica)}},
			})
		}
	}
}

// replicaNodesOf returns the IDs of the nodes that host a Raft group, in ascending order. stable is
// false while a replica move is in progress.
func (r *testCluster) replicaNodesOf(g raftcore.GroupID) (nodes []raftcore.NodeID, stable bool) {
	group, ok := r.metadataStateMachine.State().Group(g)
	if !ok {
		r.t.Fatalf("group %d is missing from the cluster metadata, want it present", g)
	}

	for _, m := range group.Current {
		nodes = append(nodes, m.Node)
	}

	slices.Sort(nodes)
	return nodes, !group.Moving
}

func (r *testCluster) wantReplicasOn(g raftcore.GroupID, want ...raftcore.NodeID) {
	r.t.Helper()
	if got, atRest := r.replicaNodesOf(g); !slices.Equal(got, want) || !atRest {
		r.t.Fatalf("group %d is on nodes %v (stable: %v), want it stable on %v; actions: %s",
			g, got, atRest, want, strings.Join(r.controllerActionLog, "; "))
	}
}

func (r *testCluster) countLoggedActions(text string) (n int) {
	for _, l := range r.controllerActionLog {
		if strings.Contains(l, text) {
			n++
		}
	}
	return n
}

// queueDispatcher runs mailboxes on the test's goroutine, in the order in which they were
// scheduled.
type queueDispatcher struct{ queue []func() }

func (d *queueDispatcher) Schedule(f func()) { d.queue = append(d.queue, f) }
func (d *queueDispatcher) Throughput() int   { return 1 << 30 }

func (d *queueDispatcher) runQueued() {
	for len(d.queue) > 0 {
		f := d.queue[0]
		d.queue = d.queue[1:]
		f()
	}
}
