package raftcore

import "testing"

// A leader must not quiesce (stop ticking) while a member fails to respond, unless that member's
// node is known to be down. Otherwise the leader would keep reporting the member as inactive until
// the Raft group resumed ticking.
func TestQuiesceRequiresResponsiveFollowers(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	c := n.core(1)
	since := c.TickCount()
	if !c.CanQuiesceLeader(since, nil) {
		t.Fatalf("CanQuiesceLeader() = false after all members responded, want true; progress %+v", c.Progress())
	}

	n.isolatedReplicas[3] = true
	n.tickAndRunUntilIdle(1, 10) // one election timeout
	if p := c.Progress(); p[2].Active || c.CanQuiesceLeader(since, nil) {
		t.Errorf(
			"unresponsive replica 3 on a live node is active or lets the leader quiesce, want neither; progress %+v", p)
	}
	if !c.CanQuiesceLeader(since, func(n NodeID) bool { return n == 3 }) {
		t.Error("CanQuiesceLeader() = false when the unresponsive member's node is down, want true")
	}

	delete(n.isolatedReplicas, 3)
	n.tickAndRunUntilIdle(1, 1)
	if !c.CanQuiesceLeader(since, nil) {
		t.Errorf("CanQuiesceLeader() = false after replica 3 responded again, want true; progress %+v", c.Progress())
	}
}

// tickAndRunUntilIdle ticks one replica, running the network until idle after each tick.
func (n *testNetwork) tickAndRunUntilIdle(id ReplicaID, ticks int) {
	for range ticks {
		n.core(id).Tick()
		n.runUntilIdle()
	}
}
