package api

import (
	"strings"
	"sync"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// stallingKV simulates an unresponsive disk. Its commits block while the test holds stallMu.
type stallingKV struct {
	store.KV
	stallMu sync.RWMutex // write-locked during the stall
}

func (k *stallingKV) Commit(b *store.Batch, sync bool) error {
	k.stallMu.RLock()
	defer k.stallMu.RUnlock()
	return k.KV.Commit(b, sync)
}

func TestStalledDiskTransfersLeadership(t *testing.T) {
	t.Parallel()
	ctx := testkit.Context(t)
	disks := map[raftcore.NodeID]*stallingKV{}
	c := newClusterWithWrappedKV(t, 3, func(id raftcore.NodeID, kv store.KV) store.KV {
		disks[id] = &stallingKV{KV: kv}
		return disks[id]
	})
	topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
	c.nodes[1].appendValues(ctx, topic, 0, "before")
	leader, other := c.leaderAndFollower()
	disk := disks[leader.id]
	disk.stallMu.Lock()
	stuck := make(chan error, 1)
	go func() { // this append either commits on the other two nodes or ends with OUTCOME_UNKNOWN
		_, err := leader.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: newAppendItem(1, topic, 0, encodeBatch(t, recordbatch.None, "meanwhile"))})
		stuck <- err
	}()
	testkit.Eventually(t, "another node leads", func() bool {
		st := firstPartitionReplica(other).Board.Load()
		return st.Leader != 0 && st.Leader != leader.id
	})
	testkit.Eventually(t, "health names the disk", func() bool {
		health, err := other.adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
		if err != nil {
			return false
		}
		for _, r := range health.GetReasons() {
			if strings.Contains(r.GetWhat(), "has stalled") {
				return true
			}
		}
		return false
	})
	other.appendValues(ctx, topic, 0, "after")
	disk.stallMu.Unlock()
	if err := <-stuck; err != nil && rpcErrorFromStatus(err).reason != reason.OutcomeUnknown {
		t.Errorf("AppendOnce() on the stalled leader = %v, want success or OUTCOME_UNKNOWN", err)
	}
	testkit.Eventually(t, "all replicas are alike again", func() bool {
		a, b := firstPartitionReplica(leader).Board.Load(), firstPartitionReplica(other).Board.Load()
		return !a.Stalled && a.Applied == b.Applied && a.Hash == b.Hash
	})
	if n := leader.actorCounters.StallHandovers.Load(); n == 0 {
		t.Errorf("StallHandovers after the leader's disk stalled = 0, want at least 1; old leader: %+v; other replica: %+v", firstPartitionReplica(leader).Board.Load(), firstPartitionReplica(other).Board.Load())
	}
}
