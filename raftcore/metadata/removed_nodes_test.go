package metadata

import (
	"errors"
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func removeNodeEvictingOldestCmd(node uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: node, Force: true, Forget: true}},
	})
}

// newFixtureWithRemovedNodes returns a fixture whose list of removed nodes is full, and the ID of
// the last removed node.
//
//   - Nodes 1 to 3 are metadata voters. Node 3 has not registered.
//   - Nodes 4 and up are removed. They are written directly to the database, because 10,000
//     commands would take seconds.
func newFixtureWithRemovedNodes(t *testing.T) (w *fixture, last uint64) {
	w = newFixtureWithNodes(t, "", "")
	w.mustApplyCommand(createTopicCmd(1, "a", 1, 2))
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	var b store.Batch

	for last = 4; last < 4+RemovedNodeHistoryMax; last++ {
		putProtoMessage(&b, w.machine.storeKeyForIDs(removedNodeKeySpace, last), &metav1.RemovedNode{
			NodeId:  last,
			StoreId: fmt.Sprint("store ", last),
		})
	}

	w.commitBatch(&b)
	w.reopenStateMachine()
	return w, last - 1
}

func TestRemovedNodeRejectedAfterListOverflow(t *testing.T) {
	w, last := newFixtureWithRemovedNodes(t)
	w.mustApplyCommand(joinNodeCmd("one more"))
	if err := mustBeRejected(t, w.applyCommand(removeNodeCmd(last+1, true))); !errors.Is(err, ErrClusterLimitReached) {
		t.Fatalf("RemoveNode without eviction when the removed-node list is full = %v, want ErrClusterLimitReached",
			err)
	}

	// The list of removed nodes is full, so this removal evicts the record with the lowest node ID,
	// which is node 4.
	w.mustApplyCommand(removeNodeEvictingOldestCmd(last + 1))

	// Node 1 has a lower ID than every node in the full list of removed nodes, so its own record is
	// evicted immediately.
	w.mustApplyCommand(removeNodeEvictingOldestCmd(1))
	for range 2 {
		s := w.machine.State()
		if len(s.removedNodes) != RemovedNodeHistoryMax {
			t.Fatalf("removed-node list has %d entries, want %d", len(s.removedNodes), RemovedNodeHistoryMax)
		}

		for _, id := range []raftcore.NodeID{1, 4, 5, raftcore.NodeID(last + 1)} {
			_, removed := s.Removed(id)
			if !removed || s.Vouches(raftcore.MetadataGroup, raftcore.ReplicaID(id), id) || s.Vouches(2, 1, id) {
				t.Errorf("Removed(node %d) = %v, want true, and Vouches() false for its replicas", id, removed)
			}

			err := mustBeRejected(t, w.applyCommand(registerNodeCmd(&metav1.Node{
				NodeId:      uint64(id),
				StoreId:     "s",
				StartNumber: 9,
			})))
			if !errors.Is(err, ErrNodeRemoved) {
				t.Errorf("RegisterNode(removed node %d) = %v, want ErrNodeRemoved", id, err)
			}
			if o := w.applyCommand(removeNodeEvictingOldestCmd(uint64(id))); o.Verdict != raftcore.Duplicate {
				t.Errorf("repeated RemoveNode(%d) = %v, want Duplicate", id, o.Verdict)
			}
		}

		// These nodes must not count as removed: node 2 is a current node, node 3 is a metadata
		// voter that has not registered yet, and last+2 is an unused ID.
		for _, id := range []raftcore.NodeID{2, 3, raftcore.NodeID(last + 2)} {
			if _, removed := s.Removed(id); removed || !s.Vouches(raftcore.MetadataGroup, raftcore.ReplicaID(id), id) {
				t.Errorf("Removed(node %d) = %v, want false, and Vouches() true for its metadata replica", id, removed)
			}
		}
		w.reopenStateMachine() // must succeed although topic "a" still lists a replica on removed node 1
	}

	w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: 3, StoreId: "late", StartNumber: 1}))
	if n := w.mustApplyCommand(joinNodeCmd("store 4")).(*metav1.Node); n.GetNodeId() != last+2 {
		t.Fatalf("join with the store ID of an evicted record = %v, want new node ID %d", n, last+2)
	}
	if err := mustBeRejected(t, w.applyCommand(joinNodeCmd("store 6"))); !errors.Is(err, ErrNodeRemoved) {
		t.Fatalf("join with a store ID in the removed-node list = %v, want ErrNodeRemoved", err)
	}
}
