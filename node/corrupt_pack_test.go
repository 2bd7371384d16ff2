package node

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

// corruptPackFixture has a topic "t" that node 1 leads. Offsets 0 to 2 have the keys "0" to "2",
// and are each in a pack of their own.
type corruptPackFixture struct {
	*corruptibleCluster
	topic *compactedTestTopic
}

func newCorruptPackFixture(t *testing.T, nodes ...uint64) *corruptPackFixture {
	f := &corruptPackFixture{corruptibleCluster: newCorruptibleCluster(t)}
	f.topic = newCompactedTestTopic(t, f.proxiedCluster, "t", uint32(len(nodes)))
	f.awaitMove(f.startMove(nodes...))

	for key := range 3 {
		f.topic.appendKeyValues(fmt.Sprint(key, "=", strings.Repeat("v", 600<<10)))
	}

	f.topic.awaitCompacted(len(nodes))

	_, err := f.client.TransferLeader(f.ctx, "t", 0, 1)
	must(t, err)
	return f
}

func (f *corruptPackFixture) startMove(nodes ...uint64) (id uint64) {
	resp, err := f.client.MovePartition(f.ctx, "t", 0, nodes)
	must(f.t, err)
	return resp.GetTargetId()
}

func (f *corruptPackFixture) awaitMove(id uint64) {
	f.t.Helper()
	testkit.Eventually(f.t, "the move is complete", func() bool {
		if id == 0 {
			return true // the partition was already on the requested nodes
		}
		resp, err := f.client.MoveProgress(f.ctx, "t", 0, id)
		must(f.t, err)
		return resp.GetDone()
	})
}

// corrupt makes the pack with the given offset permanently unreadable on some nodes.
func (f *corruptPackFixture) corrupt(offset raftcore.Offset, nodes ...raftcore.NodeID) {
	g := f.topic.group
	v, err := f.kvs[1].View()
	must(f.t, err)
	generation, err := store.CurrentKeyGeneration(v, g)
	must(f.t, err)

	pack, _, err := partition.FindPack(v, store.StateMachineKeyPrefix(g, generation), offset, nil)
	must(f.t, errors.Join(err, v.Close()))

	for _, id := range nodes {
		f.corruptibleStores[id].RejectRepairs()
		n, err := f.corruptibleStores[id].CorruptMatchingValues(g, rot.MatchEntryAt(pack.RaftIndex))
		if n != 1 || err != nil {
			f.t.Fatalf("CorruptMatchingValues(the pack on node %d) = %d, %v, want 1 entry", id, n, err)
		}
	}
}

func (f *corruptPackFixture) drop(first, last int64) (*multiraftv1.CorruptPack, error) {
	req := &multiraftv1.DropCorruptPackRequest{Topic: "t", FirstOffset: first, LastOffset: last}
	return f.client.DropCorruptPack(f.ctx, req)
}

// awaitRecovered checks that compaction continues, with every key except the lost ones.
func (f *corruptPackFixture) awaitRecovered(replicas int, lostKeys ...string) {
	f.t.Helper()
	for _, key := range lostKeys {
		delete(f.topic.latestByKey, key)
	}

	f.topic.appendKeyValues("new=1", "new=2")
	f.topic.awaitCompacted(replicas)

	testkit.Eventually(f.t, "no replica is corrupt", func() bool {
		g := f.topic.group
		return f.replicaStatus(1, g).Damage+f.replicaStatus(2, g).Damage+f.replicaStatus(3, g).Damage == ""
	})
}

func TestDropCorruptPackNeedsAllCopiesLost(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newCorruptPackFixture(t, 1, 2, 3)
		wantRefusal := func(message string) {
			t.Helper()
			_, err := f.drop(1, 1)
			if !errors.Is(err, client.PackNotLost) || !strings.Contains(err.Error(), message) {
				t.Fatalf("DropCorruptPack() = %v, want PackNotLost with %q", err, message)
			}
		}

		wantRefusal("not corrupt")

		f.corrupt(1, 1, 2)
		f.corrupt(2, 3)
		wantRefusal("node 3 may have an intact copy")

		f.stopNode(3)
		wantRefusal("cannot be checked")
	})
}

func TestDropCorruptPackConcurrently(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newCorruptPackFixture(t, 1, 2, 3)
		f.corrupt(1, 1, 2, 3)
		f.corrupt(2, 1, 2, 3)
		_, err := f.drop(1, 2)
		if !errors.Is(err, client.InvalidArgument) {
			t.Fatalf("DropCorruptPack(two packs) = %v, want InvalidArgument", err)
		}

		for offset := int64(1); offset <= 2; offset++ {
			var callers sync.WaitGroup
			var dropped atomic.Int32
			for range 8 {
				callers.Go(func() {
					pack, err := f.drop(offset, offset)
					if err != nil {
						t.Errorf("DropCorruptPack(offset %d) = %v, want success", offset, err)
					}
					if pack != nil {
						dropped.Add(1)
					}
				})
			}

			callers.Wait()

			if n := dropped.Load(); n != 1 {
				t.Fatalf("8 calls for offset %d dropped %d packs, want 1", offset, n)
			}
		}

		f.awaitRecovered(3, "1", "2")
	})
}

// A move cannot copy a corrupt pack. Its empty replica must not prevent the drop.
func TestDropCorruptPackUnblocksMove(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newCorruptPackFixture(t, 1)
		f.corrupt(0, 1)
		move := f.startMove(2)
		testkit.Eventually(t, "the move has reached the corrupt pack", func() bool {
			return f.replicaStatus(1, f.topic.group).Damage != ""
		})

		_, err := f.drop(0, 0)
		must(t, err)

		f.awaitMove(move)
		f.awaitRecovered(1, "0")
	})
}
