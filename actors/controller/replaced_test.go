package controller

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// newClusterWithSharedAddress returns four nodes, of which node 3 is down. Node 4 has its peer
// address, and has started the given number of times. Replacement by downtime is off.
func newClusterWithSharedAddress(t *testing.T, starts uint64) (*testCluster, raftcore.GroupID) {
	r := newTestCluster(t, 0, "", "", "", "")
	g := r.createTopic("t", 1, 3)[0]
	r.tick(40)

	r.shareAddress(map[raftcore.NodeID]uint64{3: 1, 4: starts})
	r.ticksSinceLastMessage[3] = 1
	return r, g
}

// shareAddress registers the nodes again, all with one peer address.
func (r *testCluster) shareAddress(startNumbers map[raftcore.NodeID]uint64) {
	for id, startNumber := range startNumbers {
		known, _ := r.metadataStateMachine.State().Node(id)
		n := proto.CloneOf(known)
		n.PeerAddr = "shared:2"
		n.StartNumber = startNumber

		register := &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: n}}
		if out := r.applyMetadataCommand(&metav1.Command{Command: register}); out.Verdict != raftcore.Accepted {
			r.t.Fatalf("RegisterNode(%v) = %v, want Accepted", n, out)
		}
	}
}

func (r *testCluster) wantRemoved(n raftcore.NodeID, want bool) {
	r.t.Helper()
	if _, removed := r.metadataStateMachine.State().Removed(n); removed != want {
		r.t.Fatalf("node %d is removed = %v, want %v; actions: %v", n, removed, want, r.controllerActionLog)
	}
}

func TestReplacedNodeIsRebuiltThenRemoved(t *testing.T) {
	r, g := newClusterWithSharedAddress(t, 1)
	r.blockReplicaMoves = true
	r.tick(100)
	r.wantRemoved(3, false)

	r.blockReplicaMoves = false
	r.tick(30)
	r.wantReplicasOn(g, 1, 2, 4)
	r.wantRemoved(3, true)
	if !slices.Equal(r.metadataVoters, []raftcore.NodeID{1, 2, 4}) {
		t.Errorf("metadata voters = %v, want [1 2 4]", r.metadataVoters)
	}
}

// A successor that has restarted may have swapped addresses with the node that is down.
func TestReplacedNodeMayHaveMoved(t *testing.T) {
	r, g := newClusterWithSharedAddress(t, 2)
	r.tick(400)
	r.wantReplicasOn(g, 1, 2, 4)
	r.wantRemoved(3, false)

	r.tick(120)
	r.wantRemoved(3, true)
}

// With replacement by downtime turned off, an older node that takes an address removes no node.
func TestOlderSuccessorRemovesNoNode(t *testing.T) {
	r, _ := newClusterWithSharedAddress(t, 2)
	r.ticksSinceLastMessage = map[raftcore.NodeID]int{4: 1}
	r.tick(1000)
	r.wantRemoved(4, false)
}

func TestSharedAddressAloneReplacesNothing(t *testing.T) {
	for name, down := range map[string]map[raftcore.NodeID]int{"both up": {}, "both down": {3: 20, 4: 40}} {
		t.Run(name, func(t *testing.T) {
			r, g := newClusterWithSharedAddress(t, 1)
			r.ticksSinceLastMessage = down
			r.tick(600)
			r.wantReplicasOn(g, 1, 2, 3)
			r.wantRemoved(3, false)
			r.wantRemoved(4, false)
		})
	}
}

// Node 3 has only just been replaced, and still counts as alive.
func TestReplacedNodeAddsNoVoters(t *testing.T) {
	r, _ := newClusterWithSharedAddress(t, 1)
	r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{
		Node: &metav1.Node{StoreId: "s5", ClientAddr: "node5:1", PeerAddr: "node5:2"},
	}}})
	r.tick(10)
	if len(r.metadataVoters) != 3 {
		t.Errorf("metadata voters of five nodes at four addresses = %v, want three", r.metadataVoters)
	}
}

// The successor is a voter already, so no non-voter can take the place of a replaced node.
func TestReplacedVoterIsRemovedWithoutSpare(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "", "")
	r.tick(40)
	if len(r.metadataVoters) != 5 {
		t.Fatalf("metadata voters = %v, want five", r.metadataVoters)
	}

	r.shareAddress(map[raftcore.NodeID]uint64{3: 1, 4: 1, 5: 1})
	r.ticksSinceLastMessage[3], r.ticksSinceLastMessage[4] = 1, 1
	r.tick(100)
	r.wantRemoved(3, true)
	r.wantRemoved(4, true)
}
