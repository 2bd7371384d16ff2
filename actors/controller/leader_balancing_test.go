package controller

import (
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestLeaderBalancingAvoidsUnhealthyNodes(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	groups := r.createTopic("t", 12, 3)
	for _, g := range groups {
		r.groups[g].leader = 3
	}

	r.tick(95)
	if r.countLoggedActions("transfer") != 0 {
		t.Fatalf("controller actions in its first minute = %v, want no leader transfers", r.controllerActionLog)
	}

	r.tick(60)
	count := map[raftcore.NodeID]int{}
	for _, g := range groups {
		count[r.groups[g].leader]++
	}

	if count[1] != 4 || count[2] != 4 || count[3] != 4 {
		t.Fatalf("leaders per node after balancing = %v, want 4 each; actions: %v", count, r.controllerActionLog)
	}

	moves := len(r.controllerActionLog)
	r.tick(300)
	if len(r.controllerActionLog) != moves {
		t.Fatalf("controller actions on a balanced cluster = %v, want none", r.controllerActionLog[moves:])
	}

	// Node 2 is shutting down and has transferred its leaderships. The balancer must not move any
	// back.
	r.stoppingNodes = []raftcore.NodeID{2}
	for _, g := range groups {
		if r.groups[g].leader == 2 {
			r.groups[g].leader = 1 + 2*(raftcore.NodeID(g)%2)
			r.groups[g].term = r.groups[g].term + 1
		}
	}

	r.tick(150)
	if len(r.controllerActionLog) != moves {
		t.Fatalf("controller actions while node 2 is stopping = %v, want none", r.controllerActionLog[moves:])
	}

	r.stoppingNodes = nil
	r.possiblyDownNodes = []raftcore.NodeID{2}
	r.tick(150)
	if len(r.controllerActionLog) != moves {
		t.Fatalf("controller actions while node 2 may be down = %v, want none", r.controllerActionLog[moves:])
	}

	r.possiblyDownNodes = nil
	r.nodeReportMutators[2] = func(rep *raftv1.NodeReport) { rep.DiskFull = true }
	r.tick(150)
	if len(r.controllerActionLog) != moves {
		t.Fatalf("controller actions while node 2's disk is full = %v, want none", r.controllerActionLog[moves:])
	}
}

// The balancer may move a Raft group's leader at most once a minute, which is 100 ticks here.
func TestLeaderBalancingRespectsCooldown(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	groups := r.createTopic("t", 12, 3)
	moveAllLeadersToNode3 := func() {
		for _, g := range groups {
			r.groups[g].leader = 3
			r.groups[g].term = r.groups[g].term + 1
		}
	}

	moveAllLeadersToNode3()
	r.tick(100)
	for range 9 {
		r.tick(10)
		moveAllLeadersToNode3()
	}

	if r.countLoggedActions("transfer") == 0 {
		t.Fatal("balancer made no transfer with all leaders on node 3, want at least one")
	}

	for _, g := range groups {
		if n := r.countLoggedActions(fmt.Sprintf("transfer %d ", g)); n > 1 {
			t.Errorf("leader of Raft group %d moved %d times within a minute, want at most once", g, n)
		}
	}
}

func TestLeaderBalancingCountsPendingTransfers(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	for _, g := range r.createTopic("t", 24, 3) {
		r.groups[g].leader = 1
	}

	r.delayLeaderTransfers = true
	for range 100 {
		before := r.delayedLeaderTransfers
		r.delayedLeaderTransfers = nil
		r.tick(testElectionTicks / plansPerElectionTimeout)
		for _, m := range before {
			r.applyLeaderTransfer(m)
		}
	}

	count := map[raftcore.NodeID]int{}
	for _, g := range r.groups {
		count[g.leader]++
	}

	if count[1] != 8 || count[2] != 8 || count[3] != 8 || r.countLoggedActions("transfer") != 16 {
		t.Errorf("leaders per node = %v after %d delayed transfers, want 8 each after 16",
			count, r.countLoggedActions("transfer"))
	}
}

func TestLeaderBalancingPrefersNodesWithKafka(t *testing.T) {
	t.Run("no listener", func(t *testing.T) { testLeadersLeaveNode3(t, 1, 1, 0) })
	t.Run("no second listener", func(t *testing.T) { testLeadersLeaveNode3(t, 2, 2, 1) })
}

// testLeadersLeaveNode3 takes the number of Kafka listeners of each node.
func testLeadersLeaveNode3(t *testing.T, listeners ...int) {
	r := newTestCluster(t, 0, "", "", "")
	groups := r.createTopic("t", 12, 3)
	for i, count := range listeners {
		id := uint64(i + 1)
		r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{
				NodeId:      id,
				StoreId:     fmt.Sprint("s", id-1),
				StartNumber: 2,
				ClientAddr:  fmt.Sprintf("node%d:1", id),
				KafkaAddrs:  []string{fmt.Sprintf("node%d:9092", id), fmt.Sprintf("node%d:9093", id)}[:count],
			}}},
		})
	}

	for i, g := range groups {
		r.groups[g].leader = raftcore.NodeID(i%3 + 1)
	}

	r.tick(300)
	count := map[raftcore.NodeID]int{}
	for _, g := range groups {
		count[r.groups[g].leader]++
	}

	if count[1] != 6 || count[2] != 6 {
		t.Fatalf("leaders per node after balancing = %v, want 6 each on nodes 1 and 2, which have all listeners; "+
			"actions: %v", count, r.controllerActionLog)
	}

	moves := len(r.controllerActionLog)
	r.tick(300)
	if len(r.controllerActionLog) != moves {
		t.Errorf("controller actions after balancing finished = %v, want none", r.controllerActionLog[moves:])
	}
}

// The nodes report the leaders of a new topic one after another, so the topic briefly looks uneven.
func TestLeaderBalancingWaitsForLeadersOfNewTopic(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.tick(testMinute + testElectionTicks)

	var late []raftcore.GroupID
	for _, g := range r.createTopic("t", 24, 3) {
		if r.groups[g].leader == 3 {
			r.groups[g].leader, late = 0, append(late, g)
		}
	}
	r.tick(2 * testElectionTicks)

	for _, g := range late {
		r.groups[g].leader = 3
	}
	r.tick(testMinute)

	if n := r.countLoggedActions("transfer"); len(late) != 8 || n > 0 {
		t.Errorf("a new topic with %d late leaders had %d transfers, want 8 late leaders and no transfer", len(late), n)
	}
}
