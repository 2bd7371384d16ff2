package health

import (
	"slices"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestDivergedNodesOfBusyLeader(t *testing.T) {
	leader := &multiraftv1.ReplicaStatus{
		NodeId: 1, Version: 9, Applied: 8, Hash: 80, MachineHash: 81,
		EarlierApplied: 7, EarlierHash: 70, EarlierMachineHash: 71,
	}

	got := divergedNodes(leader, []*multiraftv1.ReplicaStatus{
		leader,
		{NodeId: 2, Version: 9, Applied: 7, Hash: 70, MachineHash: 71},
		{NodeId: 3, Version: 9, Applied: 7, Hash: 70, MachineHash: 1},
		{NodeId: 4, Version: 9, Applied: 7, Hash: 1, MachineHash: 71},
		{NodeId: 5, Version: 9, Applied: 6, Hash: 60, MachineHash: 61},
		{NodeId: 6, Version: 9, Applied: 8, Hash: 80, MachineHash: 1},
	})
	if want := []raftcore.NodeID{3, 4, 6}; !slices.Equal(got, want) {
		t.Errorf("divergedNodes() = %v, want %v", got, want)
	}
}
