package metadata

import (
	"errors"
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func removeNodePastLimitCmd(node uint64) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: node, Force: true, Forget: true}}})
}

// newFixtureWithRemovedNodes returns a fixture with voters 1 to 3, of which node 3 has not
// registered, and NodesRemovedMax removed nodes with IDs from 4. It writes their records directly,
// because 10,000 commands would take seconds.
func newFixtureWithRemovedNodes(t *testing.T) (w *fixture, last uint64) {
	w = newFixtureWithNodes(t, "", "")
	w.mustAccept(createTopicCmd(1, "a", 1, 2))
	w.mustAccept(moveReplicasCmd(1, 1, 2, 3))
	var b store.Batch
	for last = 4; last < 4+NodesRemovedMax; last++ {
		storeMessage(&b, w.machine.idKey(removedNodeKeySpace, last), &metav1.RemovedNode{NodeId: last, StoreId: fmt.Sprint("store ", last)})
	}
	w.commit(&b)
	w.reopen()
	return w, last - 1
}

func TestRemovedNodesStayRemovedPastLimit(t *testing.T) {
	w, last := newFixtureWithRemovedNodes(t)
	w.mustAccept(joinCmd("one more"))
	if err := mustRefuse(t, w.applyOne(removeNodeCmd(last+1, true))); !errors.Is(err, ErrLimit) {
		t.Fatalf("as before rules 2: %v", err)
	}
	w.mustAccept(removeNodePastLimitCmd(last + 1)) // expires the store ID of node 4
	// Node 1 has the lowest ID, so its own store ID expires.
	w.mustAccept(removeNodePastLimitCmd(1))
	for range 2 {
		s := w.machine.State()
		if len(s.removedNodes) != NodesRemovedMax {
			t.Fatalf("%d removed nodes are remembered", len(s.removedNodes))
		}
		for _, id := range []raftcore.NodeID{1, 4, 5, raftcore.NodeID(last + 1)} {
			if _, removed := s.Removed(id); !removed || s.Vouches(raftcore.MetadataGroup, raftcore.ReplicaID(id), id) || s.Vouches(2, 1, id) {
				t.Errorf("node %d may speak", id)
			}
			if err := mustRefuse(t, w.applyOne(registerCmd(&metav1.Node{NodeId: uint64(id), StoreId: "s", StartNumber: 9}))); !errors.Is(err, ErrNodeRemoved) {
				t.Errorf("node %d registers: %v", id, err)
			}
			if o := w.applyOne(removeNodePastLimitCmd(uint64(id))); o.Verdict != raftcore.Duplicate {
				t.Errorf("node %d is removed again: %v", id, o.Verdict)
			}
		}
		// These IDs must not count as removed: a member, a voter that has not registered, and an ID
		// that is not allocated yet.
		for _, id := range []raftcore.NodeID{2, 3, raftcore.NodeID(last + 2)} {
			if _, removed := s.Removed(id); removed || !s.Vouches(raftcore.MetadataGroup, raftcore.ReplicaID(id), id) {
				t.Errorf("node %d counts as removed", id)
			}
		}
		w.reopen() // must succeed although topic a still has a replica on node 1
	}
	w.mustAccept(registerCmd(&metav1.Node{NodeId: 3, StoreId: "late", StartNumber: 1}))
	if n := w.mustAccept(joinCmd("store 4")).(*metav1.Node); n.GetNodeId() != last+2 {
		t.Fatalf("an id is used again: %v", n)
	}
	if err := mustRefuse(t, w.applyOne(joinCmd("store 6"))); !errors.Is(err, ErrNodeRemoved) {
		t.Fatalf("a store that is remembered joins: %v", err)
	}
}
