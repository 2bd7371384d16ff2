package actors

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

func newRecentFixture(t *testing.T) (*fixture, *recent.Budget) {
	budget := recent.NewBudget(1 << 20)
	r := newPartitionFixture(t, func(c *ReplicaConfig) { c.RecentBudget = budget })
	r.electAsLeader()
	return r, budget
}

// proposeBatches proposes each batch in an entry of its own, and commits them only afterward.
func (r *fixture) proposeBatches(recordCounts ...int) {
	var sent []sentMessage
	for _, count := range recordCounts {
		command := partition.NewAppend(encodeTestBatch(count), partition.AppendOptions{})
		r.queueForReplica(&Propose{Command: command, Reply: &proposalResult{t: r.t}})
		sent = append(sent, r.runUntilIdle()...)
	}
	r.ackUntilIdle(sent)
}

func TestConsumersSeeRecordsBeforeTheyAreStored(t *testing.T) {
	r, _ := newRecentFixture(t)
	b := r.publishedStatus
	consumer := new(recordingWatcher)
	b.Watch(&Watch{Watcher: consumer, ReadsRecent: true})
	_, queue := watchBoard(b)

	r.holdStateMachineWrites = true
	r.proposeBatches(2)
	if !slices.Equal(consumer.notifications, []bool{false, true}) || !slices.Equal(queue.notifications, []bool{false}) {
		t.Errorf("the watchers got %v and %v, want only the first to see the write", consumer, queue)
	}

	got, want := b.ConsumerBounds(), StoredBounds{LastStable: 2, HighWatermark: 2, Current: true}
	if got != want || b.StoredBounds().HighWatermark != 0 {
		t.Errorf("ConsumerBounds() = %+v with %+v stored, want %+v with nothing", got, b.StoredBounds(), want)
	}
	if c, _, err := b.Recent().Read(0, new(partition.ReadOptions)); c.Next != 2 || err != nil ||
		!b.CanReadAcknowledged(0, true) {
		t.Errorf("Read(0) = %+v, %v, want both records without a wait", c, err)
	}

	b.Recent().DropBefore(2)
	if b.CanReadAcknowledged(0, true) || b.ConsumerBounds().HighWatermark != 2 {
		t.Errorf("after an eviction, a read need not wait, or the bounds are %+v", b.ConsumerBounds())
	}
}

func TestLeaderStampsEntriesInFlight(t *testing.T) {
	r, _ := newRecentFixture(t)
	watchBoard(r.publishedStatus)
	r.proposeBatches(2, 3, 1)
	r.proposeBatches(4)

	for _, from := range []raftcore.Offset{0, 2, 5, 6} {
		first, _, _ := r.publishedStatus.Recent().Read(from, new(partition.ReadOptions))
		second, _, _ := r.publishedStatus.Recent().Read(from, new(partition.ReadOptions))
		if len(first.Batches) == 0 || &first.Batches[0][0] != &second.Batches[0][0] {
			t.Errorf("two reads from offset %d do not share their batch", from)
		}
	}
}

func TestRecentEntriesAreKeptOnlyBrieflyAndForReaders(t *testing.T) {
	r, budget := newRecentFixture(t)
	if r.proposeBatches(1); budget.Bytes() != 0 {
		t.Errorf("a partition without readers keeps %d bytes", budget.Bytes())
	}

	watchBoard(r.publishedStatus)
	if r.proposeBatches(1); budget.Bytes() == 0 {
		t.Error("a partition with a reader keeps nothing")
	}

	r.tickWithFollowerAcks(2*r.replicaActor.cfg.ElectionTicks + 1)
	if r.proposeBatches(1); budget.Bytes() != 0 {
		t.Errorf("%d bytes are kept after the reader has left", budget.Bytes())
	}

	watchBoard(r.publishedStatus)
	r.proposeBatches(1)
	r.system.Root.Stop(r.replicaPID)
	if r.runUntilIdle(); budget.Bytes() != 0 {
		t.Errorf("a stopped replica keeps %d bytes", budget.Bytes())
	}
}
