package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestNearestReplicaNode(t *testing.T) {
	t.Parallel()
	nodes := map[raftcore.NodeID]*metav1.Node{ // node 6 is down
		1: {NodeId: 1, Rack: "a"},
		2: {NodeId: 2, Rack: "b"},
		3: {NodeId: 3, Rack: "inactive"},
		4: {NodeId: 4, Rack: "learner"},
		5: {NodeId: 5, Rack: "draining", State: metav1.NodeState_NODE_STATE_DRAINING},
		7: {NodeId: 7, Rack: "no replica"},
	}

	leader := actors.Status{Leader: 1, VoterIDs: []raftcore.ReplicaID{1, 2, 3, 5, 6}}
	for id := range raftcore.NodeID(6) {
		leader.Progress = append(leader.Progress, raftcore.Progress{
			Replica: raftcore.ReplicaID(id + 1),
			Node:    id + 1,
			Match:   9,
			InSync:  id+1 != 3,
		})
	}

	for _, tc := range []struct {
		self raftcore.NodeID
		st   actors.Status
		rack string
		want uint64
	}{
		{1, leader, "a", 1},
		{1, leader, "b", 2},
		{1, leader, "inactive", 1},
		{1, leader, "learner", 1},
		{1, leader, "draining", 1},
		{1, leader, "no replica", 1},
		{1, leader, "unknown", 1},
		{2, actors.Status{Leader: 1}, "b", 2},
		{2, actors.Status{Leader: 1}, "unknown", 1},
		{2, actors.Status{Leader: 6}, "a", 0},
		{2, actors.Status{}, "a", 0},
	} {
		got := nearestReplicaNode(tc.self, &tc.st, tc.rack, func(id raftcore.NodeID) *metav1.Node { return nodes[id] })
		if got.GetNodeId() != tc.want {
			t.Errorf("nearestReplicaNode(self %d, leader %d, rack %q) = node %d, want %d",
				tc.self, tc.st.Leader, tc.rack, got.GetNodeId(), tc.want)
		}
	}
}

// A read fails instead of waiting for records on an out-of-sync replica, but only if the client
// specifies its rack.
func TestRackAwareReadNeedsInSyncReplica(t *testing.T) {
	t.Parallel()
	reader := newBroker(t, request.Config{}).Reader
	replica := &dispatch.ReplicaHandle{Status: new(actors.PublishedStatus)}
	replica.Status.Fail(2, 1, 1, "broken")

	cursor := func(rack string) *readCursor {
		return &readCursor{reader: reader, replica: replica, clientRack: rack}
	}
	wantReason(t, cursor("a").awaitReadable(0), reason.NoLeader)
	if err := cursor("").checkFollowerInSync(); err != nil {
		t.Errorf("checkFollowerInSync() without a client rack = %v, want nil", err)
	}
}
