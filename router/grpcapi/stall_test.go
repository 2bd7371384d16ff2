package grpcapi

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// stallingKV simulates an unresponsive disk. Its commits wait on a channel, because waiting for a
// mutex would stop the fake clock.
type stallingKV struct {
	store.KV
	resumed atomic.Pointer[chan struct{}] // closed when the stall ends
}

// stall blocks all commits until resume is first called.
func (k *stallingKV) stall() (resume func()) {
	resumed := make(chan struct{})
	k.resumed.Store(&resumed)
	return sync.OnceFunc(func() { close(resumed) })
}

func (k *stallingKV) Commit(b *store.Batch, sync bool) error {
	if resumed := k.resumed.Load(); resumed != nil {
		<-*resumed
	}
	return k.KV.Commit(b, sync)
}

func TestStalledDiskTransfersLeadership(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		disks := map[raftcore.NodeID]*stallingKV{}
		c := newClusterWithWrappedKV(t, 3, func(id raftcore.NodeID, kv store.KV) store.KV {
			disks[id] = &stallingKV{KV: kv}
			return disks[id]
		})
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		c.nodes[1].appendValues(ctx, topic, 0, "before")

		leader, other := c.leaderAndFollower()
		resume := disks[leader.id].stall()
		defer resume()

		stuck := make(chan error, 1)
		go func() { // this append either commits on the other two nodes or ends with OUTCOME_UNKNOWN
			_, err := leader.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
				Item: newAppendItem(1, topic, 0, encodeBatch(t, recordbatch.None, "meanwhile")),
			})
			stuck <- err
		}()

		testkit.Eventually(t, "another node leads", func() bool {
			st := firstPartitionReplica(other).Status.Load()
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
		resume()
		if err := <-stuck; err != nil && rpcErrorFromStatus(err).reason != reason.OutcomeUnknown {
			t.Errorf("AppendOnce() on the stalled leader = %v, want success or OUTCOME_UNKNOWN", err)
		}

		testkit.Eventually(t, "all replicas are alike again", func() bool {
			a := firstPartitionReplica(leader).Status.Load()
			b := firstPartitionReplica(other).Status.Load()
			return !a.Stalled && a.Applied == b.Applied && a.Hash == b.Hash
		})

		if n := leader.actorCounters.StallHandovers.Load(); n == 0 {
			t.Errorf("StallHandovers after the leader's disk stalled = 0, want at least 1; old leader: %+v; "+
				"other replica: %+v",
				firstPartitionReplica(leader).Status.Load(), firstPartitionReplica(other).Status.Load())
		}
	})
}
