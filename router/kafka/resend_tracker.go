package kafka

import (
	"hash/maphash"
	"math"
	"sync"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// resendTrackerPartitionsMax limits the number of partitions that one connection's resendTracker
// tracks. If a partition's entry is evicted, the producer must resend its batch one more time.
const resendTrackerPartitionsMax = 1024

// resendTracker finds the oldest unacknowledged batch of a producer, so that the producer can
// continue on a partition that has no state for it. That happens, for example, after a topic is
// deleted and recreated.
//
// Most libraries never restart their sequence numbers after UNKNOWN_PRODUCER_ID. librdkafka does so
// only on the first attempt of a batch. Such a producer continues only if the partition accepts the
// batch with its current, non-zero sequence number.
//
// Accepting the batch is safe only if no earlier batch is still waiting for a retry. The partition
// would reject the earlier batch, and librdkafka would report it as delivered. After a failure,
// librdkafka waits for all responses for the partition, from all brokers, and then resends its
// batches in order on one connection. A batch is therefore the oldest if it failed and then arrives
// again, with no earlier batch in between.
//
// The zero value is ready to use. The goroutines that read a connection's requests and write its
// responses use the tracker concurrently.
type resendTracker struct {
	mu sync.Mutex
	// failingPartitions has an entry for each partition whose most recent batch failed.
	failingPartitions map[resendKey]resendState
}

// resendKey identifies a partition in a resendTracker. It is a hash of the topic and the partition
// number, because the topic name in a request is not validated and can be long.
type resendKey uint64

var resendKeySeed = maphash.MakeSeed()

func newResendKey(topic produceTopicKey, partition int32) resendKey {
	return resendKey(maphash.Comparable(resendKeySeed, struct {
		topic     produceTopicKey
		partition int32
	}{topic, partition}))
}

// resendState tracks one producer's current attempt to send its unacknowledged batches to one
// partition. An attempt is a series of batches with ascending sequence numbers. When the producer
// resends an earlier batch, a new series starts.
type resendState struct {
	// firstBatchOfAttempt identifies the first batch that the producer has sent in its current
	// attempt, by producer ID, epoch and base sequence.
	firstBatchOfAttempt recordbatch.Producer
	lastSequence        int32 // base sequence of the most recent batch
}

func (s resendState) hasSameProducer(batch recordbatch.Producer) bool {
	return s.firstBatchOfAttempt.ID == batch.ID && s.firstBatchOfAttempt.Epoch == batch.Epoch
}

// recordArrival records the arrival of a batch. It must be called for each batch, in request order.
// It reports whether the batch is known to be its producer's oldest unacknowledged batch.
//
// isAlone means that the producer has no other batch in flight for the partition. The batch is then
// the oldest on its first attempt, unless an earlier batch has failed.
func (t *resendTracker) recordArrival(key resendKey, batch recordbatch.Producer, isAlone bool) (oldest bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	s, ok := t.failingPartitions[key]
	if !ok || !s.hasSameProducer(batch) {
		return isAlone
	}

	oldest = batch == s.firstBatchOfAttempt
	// A batch that does not come after the previous batch is a resend, and becomes the new
	// firstBatchOfAttempt. Sequence numbers wrap around, so being ahead by more than half their
	// range means being behind.
	if ahead := (batch.Sequence - s.lastSequence) & math.MaxInt32; ahead == 0 || ahead > math.MaxInt32/2 {
		s.firstBatchOfAttempt = batch
	}

	s.lastSequence = batch.Sequence
	t.failingPartitions[key] = s
	return oldest
}

// recordResult records whether a batch was stored. It must be called for each batch, in request
// order, before the response is sent.
func (t *resendTracker) recordResult(key resendKey, batch recordbatch.Producer, stored bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	s, ok := t.failingPartitions[key]
	switch {
	case stored:
		delete(t.failingPartitions, key)
		return
	case ok && s.hasSameProducer(batch):
		return
	case t.failingPartitions == nil:
		t.failingPartitions = map[resendKey]resendState{}
	case !ok && len(t.failingPartitions) >= resendTrackerPartitionsMax:
		for evicted := range t.failingPartitions { // order does not matter: any entry may be evicted
			delete(t.failingPartitions, evicted)
			break
		}
	}

	t.failingPartitions[key] = resendState{firstBatchOfAttempt: batch, lastSequence: batch.Sequence}
}
