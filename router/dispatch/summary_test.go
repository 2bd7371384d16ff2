package dispatch

import (
	"fmt"
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestStatusCacheTracksReplicaChanges(t *testing.T) {
	r := newRouter(Config{})
	failed := func(want ...raftcore.GroupID) {
		t.Helper()
		var got []raftcore.GroupID
		for _, h := range r.refreshReplicaStatusCache().failedReplicas {
			got = append(got, h.Group)
		}
		if !slices.Equal(got, want) {
			t.Errorf("groups with failed replicas in the status cache = %v, want %v", got, want)
		}
	}

	here := map[raftcore.GroupID]*ReplicaHandle{}
	for _, g := range []raftcore.GroupID{9, 3, 5} {
		here[g] = &ReplicaHandle{
			Group:  g,
			PID:    actor.NewPID("", fmt.Sprint(g)),
			Status: &actors.PublishedStatus{Changes: r.replicaStatusCache.statusChanges},
		}
		r.registerReplica(here[g])
	}

	failed()
	here[9].Status.Fail(9, 1, 1, "a reason")
	here[3].Status.Fail(3, 1, 1, "a reason")
	failed(3, 9)
	r.unregisterReplica(here[3])
	failed(9)
}
