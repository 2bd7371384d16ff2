package admin

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestForcedRemovalNeedsOtherVoters(t *testing.T) {
	for _, tt := range []struct {
		name                      string
		remove                    raftcore.NodeID
		secondInSync, thirdActive bool
		want                      error
	}{
		{"lost voter", 3, true, false, nil},
		{"needed voter", 3, false, true, metadata.ErrNodeInUse},
		{"voter that may have just returned", 3, false, false, errQuorumUnconfirmed},
		{"learner", 4, false, false, nil},
	} {
		st := &actors.Status{VoterIDs: []raftcore.ReplicaID{1, 2, 3}, Progress: []raftcore.Progress{
			{Replica: 1, Node: 1, InSync: true},
			{Replica: 2, Node: 2, InSync: tt.secondInSync},
			{Replica: 3, Node: 3, Active: tt.thirdActive},
		}}
		if err := checkMetadataQuorumWithout(metadata.EmptyState(), st, tt.remove); !errors.Is(err, tt.want) {
			t.Errorf("%s: checkMetadataQuorumWithout() = %v, want %v", tt.name, err, tt.want)
		}
	}
}
