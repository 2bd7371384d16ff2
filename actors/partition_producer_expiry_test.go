package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// testProducerIdleTicks is how long a producer must be idle to expire in newProducerExpiryFixture.
const testProducerIdleTicks = 60

// newProducerExpiryFixture returns a partition leader that expires idle producers when it has more
// than two.
func newProducerExpiryFixture(t *testing.T) *fixture {
	t.Helper()
	r := newPartitionFixture(t, func(c *ReplicaConfig) {
		c.MinuteTicks = testProducerIdleTicks
		c.OpenMachine = func(v store.View, prefix []byte) (Machine, error) {
			return partition.Open(v, prefix, partition.Limits{Sessions: 2, IdleMillis: 60_000})
		}
	})

	r.electAsLeader()
	return r
}

// proposeFirstBatch proposes a producer's first batch and returns the result. If ticksAgo is not 0,
// the batch is a retry whose first attempt was that long ago.
func (r *fixture) proposeFirstBatch(producer int64, ticksAgo int64) raftcore.Verdict {
	r.t.Helper()
	b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: producer}, make([]recordbatch.Record, 1))
	if err != nil {
		r.t.Fatal(err)
	}

	res := &proposalResult{t: r.t}
	r.queueForReplica(&Propose{
		Command:            partition.NewAppend(b, partition.AppendOptions{}),
		FirstSentAgoMillis: ticksAgo * 60_000 / testProducerIdleTicks,
		Reply:              res,
	})
	r.ackUntilIdle(r.runUntilIdle())
	if !res.completed || res.Err != nil {
		r.t.Fatalf("proposal of producer %d's first batch = %+v, want it completed without an error", producer, res)
	}
	return res.Outcome.Verdict
}

func (r *fixture) wantFirstBatchResult(producer, ticksAgo int64, want raftcore.Verdict) {
	r.t.Helper()
	if got := r.proposeFirstBatch(producer, ticksAgo); got != want {
		r.t.Fatalf("result of producer %d's first batch, first sent %d ticks ago = %v, want %v",
			producer, ticksAgo, got, want)
	}
}

func TestProducerExpiryIgnoresClockJumps(t *testing.T) {
	r := newProducerExpiryFixture(t)
	for id := range int64(4) {
		r.wantFirstBatchResult(id, 0, raftcore.Accepted)
	}

	r.nowMillis += 100 * 24 * 3600 * 1000
	r.tickWithFollowerAcks(testProducerIdleTicks - 1)
	r.wantFirstBatchResult(0, 0, raftcore.Duplicate)
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)

	// Expired producers are removed only when the next batch is applied, so append one.
	r.wantFirstBatchResult(99, 0, raftcore.Accepted)
	r.wantFirstBatchResult(0, testProducerIdleTicks+2*testRetentionCheckTicks, raftcore.UnknownProducer)
	r.wantFirstBatchResult(99, 0, raftcore.Duplicate)
}

func TestProducerExpiryAcceptsRecentRetry(t *testing.T) {
	r := newProducerExpiryFixture(t)
	for id := range int64(4) {
		r.wantFirstBatchResult(id, 0, raftcore.Accepted)
	}

	r.tickWithFollowerAcks(2 * testProducerIdleTicks)
	r.wantFirstBatchResult(10, 1, raftcore.Accepted)

	// Producer 11's retry must be accepted, because it cannot be a duplicate. Its first attempt was
	// sent after the last write of every expired producer. If that attempt had been stored,
	// producer 11's state would still exist.
	r.wantFirstBatchResult(11, testProducerIdleTicks, raftcore.Accepted)
	r.wantFirstBatchResult(12, 3*testProducerIdleTicks, raftcore.UnknownProducer)
}
