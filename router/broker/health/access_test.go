package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

func TestHealthNotesDifferentSuperUsers(t *testing.T) {
	hash := func(admins ...string) []byte { return access.NewAuthorizer(access.Config{Admins: admins}).AdminsHash() }
	c := ClusterView{
		nodes: []*metav1.Node{{NodeId: 2}, {NodeId: 3}, {NodeId: 4}, {NodeId: 5}},
		// Node 5 is down.
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{
			2: {NodeId: 2, SuperUsersHash: hash("User:a", "User:b")},
			3: {NodeId: 3, SuperUsersHash: hash("User:b", "User:a", "User:b")},
			4: {NodeId: 4, SuperUsersHash: hash()},
		},
	}

	const want = "nodes 2 and 4 have different super users"
	if notes := c.superUserNotes(); len(notes) != 1 || notes[0].GetWhat() != want {
		t.Errorf("superUserNotes() = %v, want only %q", notes, want)
	}
}

func TestAddNodeAdviceMentionsTLS(t *testing.T) {
	for _, hasCert := range []bool{false, true} {
		c := NewClusterView(ClusterViewInput{
			Meta:         metadata.EmptyState(),
			ReplicaNodes: func(raftcore.GroupID) []raftcore.NodeID { return nil },
			StatusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: {Proven: hasCert}},
		})
		if got := c.addNodeAdvice(); strings.Contains(got, "TLS") != hasCert {
			t.Errorf("addNodeAdvice() = %q; want it to mention TLS: %v", got, hasCert)
		}
	}
}
