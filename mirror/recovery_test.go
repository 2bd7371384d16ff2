package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// recoverStore changes a stopped node's store as `multiraftd recover --apply` does.
func recoverStore(t *testing.T, kv store.KV, lost ...raftcore.NodeID) {
	t.Helper()
	report, err := recovery.BuildReport(kv, partition.Limits{})
	testkit.Must(t, err)
	plan, err := recovery.BuildPlan([]*recovery.Report{report}, lost)
	testkit.Must(t, err)

	view, err := kv.View()
	testkit.Must(t, err)
	self, _, err := store.LoadNodeRecord(view)
	testkit.Must(t, errors.Join(err, view.Close()))

	batch := new(store.Batch)
	testkit.Must(t, plan.AddWritesToBatch(kv, self, "", time.Now().UnixMilli(), batch))
	testkit.Must(t, kv.Commit(batch, true))
}

// The source is idle after the recovery, so no failed append reveals the shorter log.
func TestRunRefillsAfterRecovery(t *testing.T) {
	withGaps(t, 3, func(t *testing.T, old, here *testCluster, _ func()) {
		old.commit("billing", 3)
		here.awaitGroupState(groupReady)

		here.Nodes.Stop(1)
		old.produceWithGaps()
		old.commit("billing", 12)
		here.AwaitCopyOf(old, "orders")
		testkit.AdvanceClock(t, 3*copier.RoundInterval)
		here.wantCommitted("billing", 12)

		here.Nodes.Stop(2, 3)
		recoverStore(t, here.Nodes.Configs[1].KV, 2, 3)
		here.Nodes.Start(1)

		here.AwaitCopyOf(old, "orders")
		here.awaitGroupState(groupReady)
		here.wantCommitted("billing", 12)
		here.wantWorkingMirror(old)
	})
}
