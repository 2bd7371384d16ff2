package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// The test is not parallel, because the semaphore is process-wide.
func TestTimeLookupDoesNotBlockAppends(t *testing.T) {
	withFixture(t, Config{}, func(t *testing.T, f *fixture) {
		const group = 99
		b := new(store.Batch)
		store.PutBirth(b, store.Birth{Group: group, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
		must(t, f.kv.Commit(b, true))

		slotsInUse := -1
		r := &readCursor{reader: f.broker.Reader, replica: &dispatch.Hosted{Group: group}}
		must(t, r.withDecompressionLimit(func(store.View, []byte, partition.RaftEntrySource) error {
			slotsInUse = len(decompressSemaphore)
			return nil
		}))

		if slotsInUse != 0 {
			t.Errorf("a lookup held %d slots of the appends' semaphore while it read, want 0", slotsInUse)
		}
	})
}
