package metadata

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// newFixtureWithPartition returns a fixture with five nodes and one partition. The partition is
// Raft group 2, on nodes 1, 2 and 3.
func newFixtureWithPartition(t testingT) *fixture {
	w := newFixtureWithNodes(t, "", "", "", "", "")
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 3))
	return w
}

func (w *fixture) partitionRaftGroup() Group {
	w.t.Helper()
	g, ok := w.machine.State().Group(2)
	if !ok {
		w.t.Fatalf("Group(2) = false, want the partition's Raft group")
	}
	return g
}

func replicasAddedByMoves(s *State, n raftcore.NodeID) (all []string) {
	s.Births(n, func(g raftcore.GroupID, r raftcore.ReplicaID) { all = append(all, fmt.Sprintf("%d/%d", g, r)) })
	return all
}

func TestMoveAddsAndRemovesReplicas(t *testing.T) {
	w := newFixtureWithPartition(t)
	got := w.mustApplyCommand(moveReplicasCmd(2, 4, 2, 3)).(*Target)
	if want := []Member{{4, 4}, {2, 2}, {3, 3}}; got.ID != 1 || !slices.Equal(got.Voters, want) {
		t.Fatalf("move to nodes [4 2 3] = %+v, want target 1 with voters %v", got, want)
	}

	w.reopenStateMachine()
	s := w.machine.State()
	if open, ok := s.Target(2); !ok || open.ID != 1 || !slices.Equal(open.Nodes(), []raftcore.NodeID{4, 2, 3}) {
		t.Fatalf("Target(2) after a restart = %+v, want target 1 on nodes [4 2 3]", open)
	}
	if got := replicasAddedByMoves(s, 4); !slices.Equal(got, []string{"2/4"}) || replicasAddedByMoves(s, 2) != nil {
		t.Fatalf("the move adds replicas %v on node 4 and %v on node 2, want [2/4] and none",
			got, replicasAddedByMoves(s, 2))
	}
	if s.Removals(1) != nil {
		t.Fatalf("Removals(node 1) during the move = %v, want none", s.Removals(1))
	}

	w.mustApplyCommand(replicaMoveCompletedCmd(2, 1))
	w.reopenStateMachine()
	s = w.machine.State()
	if _, open := s.Target(2); open || !slices.Equal(s.Removals(1), []Removal{{2, 1}}) || s.Removals(2) != nil {
		t.Fatalf("after the move: in progress %v, removals %v on node 1 and %v on node 2, want false, [{2 1}] and none",
			open, s.Removals(1), s.Removals(2))
	}

	g := w.partitionRaftGroup()
	if !slices.Equal(nodesOf(g.Current), []raftcore.NodeID{4, 2, 3}) ||
		!slices.Equal(nodesOf(g.Replicas), []raftcore.NodeID{1, 2, 3}) {
		t.Fatalf("Group(2) after the move = %+v, want current nodes [4 2 3] and initial nodes [1 2 3]", g)
	}
	if !s.Vouches(2, 4, 4) || s.Vouches(2, 1, 1) || s.Vouches(2, 4, 1) {
		t.Fatalf("Vouches() for replica/node 4/4, 1/1 and 4/1 after the move = %v, %v, %v, want true, false, false",
			s.Vouches(2, 4, 4), s.Vouches(2, 1, 1), s.Vouches(2, 4, 1))
	}

	// A move back to node 1 is refused until that node confirms that it has deleted its old
	// replica. It then gets a replica with a new ID.
	err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(2, 1, 2, 3)))
	if !errors.Is(err, ErrReplicaRemovalPending) {
		t.Fatalf("move back to node 1 before its old replica is deleted = %v, want ErrReplicaRemovalPending", err)
	}

	w.mustApplyCommand(replicaDeletedCmd(1, 2, 1))
	if o := w.applyCommand(replicaDeletedCmd(1, 2, 1)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("repeated confirmation of a replica deletion = %v, want Duplicate", o.Verdict)
	}

	w.reopenStateMachine()
	if got := w.mustApplyCommand(moveReplicasCmd(2, 1, 2, 3)).(*Target); got.ID != 2 ||
		got.Voters[0] != (Member{5, 1}) {
		t.Fatalf("move back to node 1 = %+v, want target 2 with new replica 5 on node 1", got)
	}
}

func TestConcurrentMoveRequiresSupersedeFlag(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	var open *MoveInProgressError
	err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(2, 2, 3, 5)))
	if !errors.As(err, &open) || open.Target.ID != 1 {
		t.Fatalf("second move without Supersede = %v, want a MoveInProgressError for target 1", err)
	}
	if o := w.applyCommand(moveReplicasCmd(2, 4, 3, 2)); o.Verdict != raftcore.Duplicate || o.Value.(*Target).ID != 1 {
		t.Fatalf("repeated move to the same nodes = %v, %v, want Duplicate with target 1", o.Verdict, o.Value)
	}

	// Cancel the move by moving back to the original nodes. The metadata must keep the replica on
	// node 4 (in Leaving), because it may already have joined as a Raft learner.
	if got := w.mustApplyCommand(startReplicaMoveCmd(2, true, 1, 2, 3)).(*Target); got.ID != 2 {
		t.Fatalf("superseding move = %+v, want target 2", got)
	}
	if g := w.partitionRaftGroup(); !slices.Equal(g.Leaving, []Member{{4, 4}}) || !w.machine.State().Vouches(2, 4, 4) {
		t.Fatalf("Group(2) after canceling the move = %+v, want replica 4 on node 4 in Leaving and still a valid peer",
			g)
	}
	if o := w.applyCommand(replicaMoveCompletedCmd(2, 1)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("completing a superseded move = %v, want Duplicate", o.Verdict)
	}

	w.reopenStateMachine()
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 2))
	if o := w.applyCommand(replicaMoveCompletedCmd(2, 2)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("completing a move twice = %v, want Duplicate", o.Verdict)
	}

	got := w.machine.State().Removals(4)
	if !slices.Equal(got, []Removal{{2, 4}}) || w.machine.State().Removals(1) != nil {
		t.Fatalf("removals after the canceled move = %v on node 4 and %v on node 1, want [{2 4}] and none",
			got, w.machine.State().Removals(1))
	}
	if o := w.applyCommand(moveReplicasCmd(2, 3, 2, 1)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("move to the current nodes = %v, want Duplicate", o.Verdict)
	}
}

func TestOperatorMoveReordersVoters(t *testing.T) {
	w := newFixtureWithPartition(t)
	if got := w.mustApplyCommand(operatorMoveCmd(2, 3, 1, 2)).(*Target); got.ID != 1 ||
		!slices.Equal(got.Voters, []Member{{3, 3}, {1, 1}, {2, 2}}) {
		t.Fatalf("operator move to nodes [3 1 2] = %+v, want target 1 with the existing replicas in that order", got)
	}

	// Reordering the voters moves no replica, so it is accepted while another move is in progress.
	w.mustApplyCommand(operatorMoveCmd(2, 2, 3, 1))
	if o := w.applyCommand(operatorMoveCmd(2, 2, 3, 1)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("repeated operator move in the same order = %v, want Duplicate", o.Verdict)
	}
	if o := w.applyCommand(moveReplicasCmd(2, 3, 1, 2)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("controller move that only reorders voters = %v, want Duplicate", o.Verdict)
	}

	w.mustApplyCommand(replicaMoveCompletedCmd(2, 2))
	w.reopenStateMachine()
	g := w.partitionRaftGroup()
	if g.Moving || !slices.Equal(nodesOf(g.Current), []raftcore.NodeID{2, 3, 1}) || len(g.Leaving) > 0 {
		t.Fatalf("Group(2) after reordering = %+v, want nodes [2 3 1], no move in progress and no leaving replicas", g)
	}

	for n := range raftcore.NodeID(5) {
		if got := w.machine.State().Removals(n + 1); got != nil {
			t.Errorf("Removals(node %d) after reordering = %v, want none", n+1, got)
		}
	}
}

func TestMoveReusesReplicaOfCanceledMove(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	w.mustApplyCommand(startReplicaMoveCmd(2, true, 1, 2, 5))
	if got := w.mustApplyCommand(startReplicaMoveCmd(2, true, 1, 2, 4)).(*Target); got.Voters[2] != (Member{4, 4}) {
		t.Fatalf("second move to node 4 = %+v, want it to reuse replica 4", got)
	}
	if g := w.partitionRaftGroup(); !slices.Equal(g.Leaving, []Member{{5, 5}}) {
		t.Fatalf("Group(2) after superseding the move to node 5 = %+v, want Leaving [{5 5}]", g)
	}
}

func TestMoveRejectsIneligibleNodes(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	w.mustApplyCommand(removeNodeCmd(5, false))
	w.mustApplyCommand(drainNodeCmd(4, true))
	w.mustApplyCommand(drainNodeCmd(1, true))

	for _, c := range []struct {
		what   string
		voters []uint64
		want   error
	}{
		{"nobody", nil, ErrInvalid},
		{"node 0", []uint64{0}, ErrInvalid},
		{"one twice", []uint64{2, 2}, ErrInvalid},
		{"too many", []uint64{1, 2, 3, 4, 5, 6, 7, 8}, ErrInvalid},
		{"an unknown node", []uint64{2, 3, 77}, ErrUnknownNode},
		{"a removed node", []uint64{2, 3, 5}, ErrNodeRemoved},
		{"a draining node", []uint64{2, 3, 4}, ErrNodeDraining},
	} {
		if err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(2, c.voters...))); !errors.Is(err, c.want) {
			t.Errorf("%s: move to nodes %v = %v, want %v", c.what, c.voters, err, c.want)
		}
	}

	if err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(99, 1))); !errors.Is(err, ErrUnknownRaftGroup) {
		t.Errorf("move of Raft group 99 = %v, want ErrUnknownRaftGroup", err)
	}

	for _, id := range []uint64{0, 1} {
		if err := mustBeRejected(t, w.applyCommand(replicaMoveCompletedCmd(2, id))); !errors.Is(err, ErrInvalid) {
			t.Errorf("completing nonexistent move %d = %v, want ErrInvalid", id, err)
		}
	}
	w.mustApplyCommand(moveReplicasCmd(2, 1, 2)) // a draining node may keep its replica
}

func TestJoinNeverReusesNodeIDs(t *testing.T) {
	w := newFixtureWithNodes(t, "", "")
	if err := mustBeRejected(t, w.applyCommand(joinNodeCmd("x"))); !errors.Is(err, ErrMetadataVotersUnknown) {
		t.Fatalf("join before the metadata voters are recorded = %v, want ErrMetadataVotersUnknown", err)
	}

	// Record nodes 1 to 3 as the voters of the metadata Raft group. Node 3 has not registered yet,
	// but its ID must not be given to a joining node.
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	node := w.mustApplyCommand(joinNodeCmd("x")).(*metav1.Node)
	again := w.applyCommand(joinNodeCmd("x"))
	if node.GetNodeId() != 4 || again.Verdict != raftcore.Duplicate || again.Value.(*metav1.Node).GetNodeId() != 4 {
		t.Fatalf("join = %v and its retry = %v, %v, want node 4, then Duplicate with node 4",
			node, again.Verdict, again.Value)
	}

	w.reopenStateMachine()
	meta, ok := w.machine.State().Target(1)
	if !ok || !slices.Equal(meta.Nodes(), []raftcore.NodeID{1, 2, 3}) ||
		!slices.Equal(meta.Learners, []Member{{4, 4}}) {
		t.Fatalf("metadata group target after the join = %+v, want voters [1 2 3] and learner 4", meta)
	}

	w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: 3, StoreId: "late", StartNumber: 1}))
	w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: 4, StoreId: "x", StartNumber: 1}))
	if err := mustBeRejected(t, w.applyCommand(registerNodeCmd(&metav1.Node{
		NodeId:      7,
		StoreId:     "y",
		StartNumber: 1,
	}))); !errors.Is(err, ErrUnknownNode) {
		t.Fatalf("RegisterNode(node 7, which never joined) = %v, want ErrUnknownNode", err)
	}

	w.mustApplyCommand(removeNodeCmd(4, false))
	w.reopenStateMachine()
	for what, c := range map[string][]byte{
		"registers":  registerNodeCmd(&metav1.Node{NodeId: 4, StoreId: "x", StartNumber: 2}),
		"joins":      joinNodeCmd("x"),
		"is drained": drainNodeCmd(4, true),
	} {
		if err := mustBeRejected(t, w.applyCommand(c)); !errors.Is(err, ErrNodeRemoved) {
			t.Errorf("removed node %s: Apply() = %v, want ErrNodeRemoved", what, err)
		}
	}

	if o := w.applyCommand(removeNodeCmd(4, false)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("repeated RemoveNode = %v, want Duplicate", o.Verdict)
	}
	if node := w.mustApplyCommand(joinNodeCmd("z")).(*metav1.Node); node.GetNodeId() != 5 {
		t.Fatalf("join after removing node 4 = %v, want node ID 5", node)
	}
}

func TestMetadataGroupFollowsNodeChanges(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	last := uint64(0)
	for _, c := range []struct {
		command  []byte
		voters   []raftcore.NodeID
		learners []raftcore.NodeID
	}{
		{moveReplicasCmd(1, 1, 2, 3), []raftcore.NodeID{1, 2, 3}, nil},
		{joinNodeCmd("a"), []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{4}},
		{joinNodeCmd("b"), []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{4, 5}},
		{moveReplicasCmd(1, 2, 3, 4), []raftcore.NodeID{2, 3, 4}, []raftcore.NodeID{1, 5}},
		{removeNodeCmd(2, true), []raftcore.NodeID{3, 4}, []raftcore.NodeID{1, 5}},
		{removeNodeCmd(5, false), []raftcore.NodeID{3, 4}, []raftcore.NodeID{1}},
	} {
		w.mustApplyCommand(c.command)
		got, _ := w.machine.State().Target(1)
		if got.ID <= last || !slices.Equal(got.Nodes(), c.voters) || !slices.Equal(nodesOf(got.Learners), c.learners) {
			t.Fatalf("metadata group target = %+v, want an ID above %d, voters %v and learners %v",
				got, last, c.voters, c.learners)
		}
		last = got.ID
	}

	if o := w.applyCommand(moveReplicasCmd(1, 4, 3)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("moving the metadata group to its current voters = %v, want Duplicate", o.Verdict)
	}

	w.mustApplyCommand(drainNodeCmd(1, true))
	for _, c := range []struct {
		voters []uint64
		want   error
	}{
		{[]uint64{3, 4, 5}, ErrNodeRemoved},
		{[]uint64{3, 4, 9}, ErrUnknownNode},
		{[]uint64{1, 3, 4}, ErrNodeDraining},
		{[]uint64{1, 2, 3, 4, 5, 6}, ErrInvalid},
	} {
		if err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(1, c.voters...))); !errors.Is(err, c.want) {
			t.Errorf("moving the metadata group to nodes %v = %v, want %v", c.voters, err, c.want)
		}
	}

	w.mustApplyCommand(removeNodeCmd(3, true))
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(4, true))); !errors.Is(err, ErrNodeInUse) {
		t.Fatalf("RemoveNode(last metadata voter, force) = %v, want ErrNodeInUse", err)
	}
}

func TestRemoveNodeInUseRequiresForce(t *testing.T) {
	w := newFixtureWithPartition(t)
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(4, false))); !errors.Is(err, ErrMetadataVotersUnknown) {
		t.Fatalf("RemoveNode before the metadata voters are recorded = %v, want ErrMetadataVotersUnknown", err)
	}

	w.mustApplyCommand(moveReplicasCmd(1, 2, 4, 5))
	var use *NodeInUseError
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(1, false))); !errors.As(err, &use) ||
		use.ReplicaCount != 1 || use.IsMetadataVoter {
		t.Fatalf("RemoveNode(1) = %v, want a NodeInUseError for a non-voter with 1 replica", err)
	}
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(4, false))); !errors.As(err, &use) ||
		use.ReplicaCount != 0 || !use.IsMetadataVoter {
		t.Fatalf("RemoveNode(4) = %v, want a NodeInUseError for a metadata voter with 0 replicas", err)
	}
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(77, true))); !errors.Is(err, ErrUnknownNode) {
		t.Fatalf("RemoveNode(77) = %v, want ErrUnknownNode", err)
	}

	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	w.mustApplyCommand(removeNodeCmd(1, true))
	w.reopenStateMachine()

	// Completing the move must not ask node 1 to delete its replica. Node 1 has left the cluster,
	// so it could never confirm the deletion.
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 1))
	if got := w.machine.State().Removals(1); got != nil {
		t.Fatalf("Removals(removed node 1) = %v, want none", got)
	}
	if w.machine.State().Vouches(2, 1, 1) || w.machine.State().Vouches(1, 1, 1) {
		t.Fatal("Vouches() = true for a replica on removed node 1, want false")
	}
	w.reopenStateMachine()
}

func TestDrainingNodeGetsNoNewPartitions(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "", "")
	w.mustApplyCommand(drainNodeCmd(1, true))
	if o := w.applyCommand(drainNodeCmd(1, true)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("repeated drain = %v, want Duplicate", o.Verdict)
	}

	w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: 1, StoreId: "s", StartNumber: 2}))
	w.reopenStateMachine()
	got := formatPlacement(w.mustApplyCommand(createTopicCmd(1, "a", 1, 3)).(*metav1.Topic))
	if !slices.Equal(got, []string{"[2 3 4]"}) {
		t.Fatalf("placement while node 1 drains = %v, want [[2 3 4]]", got)
	}
	if err := mustBeRejected(t, w.applyCommand(createTopicCmd(2, "b", 1, 4))); !errors.Is(err, ErrNotEnoughNodes) {
		t.Fatalf("CreateTopic(4 replicas) while 1 of 4 nodes drains = %v, want ErrNotEnoughNodes", err)
	}

	w.mustApplyCommand(drainNodeCmd(1, false))
	w.mustApplyCommand(createTopicCmd(2, "b", 1, 4))
}

func TestDeleteTopicFreesNameAndReplicas(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 1)) // schedules the removal of replica 1 on node 1
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 5))
	w.mustApplyCommand(deleteTopicCmd(1))
	w.reopenStateMachine()

	s := w.machine.State()
	for n, want := range map[raftcore.NodeID]raftcore.ReplicaID{1: 1, 2: 2, 3: 3, 4: 4, 5: 5} {
		if got := s.Removals(n); !slices.Equal(got, []Removal{{2, want}}) {
			t.Errorf("Removals(node %d) after DeleteTopic = %v, want [{2 %d}]", n, got, want)
		}
		if got := replicasAddedByMoves(s, n); got != nil {
			t.Errorf("replicas to create on node %d after DeleteTopic = %v, want none", n, got)
		}
	}

	if _, ok := s.TopicByName("t"); ok || s.TopicCount() != 0 {
		t.Fatalf("after DeleteTopic: TopicByName(t) = %v with %d topics, want false and 0", ok, s.TopicCount())
	}
	if o := w.applyCommand(deleteTopicCmd(1)); o.Verdict != raftcore.Duplicate {
		t.Fatalf("repeated DeleteTopic = %v, want Duplicate", o.Verdict)
	}

	for _, unknown := range []uint64{0, 2} {
		if err := mustBeRejected(t, w.applyCommand(deleteTopicCmd(unknown))); !errors.Is(err, ErrUnknownTopic) {
			t.Fatalf("DeleteTopic(%d) = %v, want ErrUnknownTopic", unknown, err)
		}
	}

	if err := mustBeRejected(t, w.applyCommand(moveReplicasCmd(2, 1))); !errors.Is(err, ErrUnknownRaftGroup) {
		t.Fatalf("move of a deleted topic's partition = %v, want ErrUnknownRaftGroup", err)
	}

	again := w.mustApplyCommand(createTopicCmd(1, "t", 1, 3)).(*metav1.Topic)
	if again.GetTopicId() != 2 || again.GetPartitions()[0].GetGroupId() != 3 {
		t.Fatalf("recreated topic = %v, want topic 2 with Raft group 3", again)
	}

	w.mustApplyCommand(replicaDeletedCmd(5, 2, 5))
	w.reopenStateMachine()
	if w.machine.State().Removals(5) != nil {
		t.Fatalf("Removals(node 5) after it confirmed the deletion = %v, want none", w.machine.State().Removals(5))
	}
}

func TestAlterTopicPersistsConfig(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	create := func(ms int64) []byte {
		return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name:       "t",
			Partitions: 1,
			Replicas:   1,
			RequestId:  make([]byte, RequestIDBytes),
			Config:     &metav1.TopicConfig{RetentionMs: ms, RetentionBytes: 7},
		}}})
	}

	alter := func(id uint64, ms int64) []byte {
		return encodeCommand(&metav1.Command{
			Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{TopicId: id, RetentionMs: &ms}},
		})
	}

	if err := mustBeRejected(t, w.applyCommand(create(-1))); !errors.Is(err, ErrInvalid) {
		t.Fatalf("CreateTopic(retention -1 ms) = %v, want ErrInvalid", err)
	}

	w.mustApplyCommand(create(5))
	w.mustApplyCommand(alter(1, 9))
	w.reopenStateMachine()
	topic, _ := w.machine.State().TopicByName("t")
	if c := topic.GetConfig(); c.GetRetentionMs() != 9 || c.GetRetentionBytes() != 7 {
		t.Fatalf("topic config after AlterTopic and a restart = %v, want retention of 9 ms and 7 bytes", c)
	}
	if err := mustBeRejected(t, w.applyCommand(alter(1, -1))); !errors.Is(err, ErrInvalid) {
		t.Fatalf("AlterTopic(retention -1 ms) = %v, want ErrInvalid", err)
	}
	if err := mustBeRejected(t, w.applyCommand(alter(2, 1))); !errors.Is(err, ErrUnknownTopic) {
		t.Fatalf("AlterTopic(topic 2) = %v, want ErrUnknownTopic", err)
	}
}
