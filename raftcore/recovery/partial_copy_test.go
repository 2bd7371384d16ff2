package recovery

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A partial copy may hold entries that the recovery loses, and whose indexes get other entries.
func TestRecoveryDropsPartialCopy(t *testing.T) {
	d := newPopulatedDisk(t)
	d.commitBatch(func(b *store.Batch) { b.Set(store.StateMachineKeyPrefix(topicGroup, 2), []byte("staged")) })
	wantPartialCopy := func(want bool) {
		t.Helper()
		if s, err := store.InspectReplica(d.kv.SyncedView(), topicGroup); err != nil || s.HasLeftoverData != want {
			t.Fatalf("InspectReplica() = %+v, %v, want HasLeftoverData %t", s, err, want)
		}
	}

	wantPartialCopy(true)
	plan := mustBuildPlan(t, nil, d.buildReport())
	d.commitBatch(func(b *store.Batch) {
		testkit.Must(t, plan.AddWritesToBatch(d.kv, store.Node{NodeID: 1}, "", 1, b))
	})
	wantPartialCopy(false)
}
