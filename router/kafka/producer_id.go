package kafka

import (
	"context"
	"hash/maphash"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/access"
)

const initProducerTimeout = 5 * time.Second

func (l *listener) initProducerID(ctx context.Context, c *conn, req *kmsg.InitProducerIDRequest) kmsg.Response {
	if req.TransactionalID != nil {
		return l.transactionHandler.initProducerID(ctx, c, req)
	}
	return l.recordHandler.initProducerID(ctx, req)
}

// initProducerID allocates an ID for an idempotent producer. The ID is always new, as in Kafka when
// there is no transactional ID.
func (h *recordHandler) initProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if resp.ErrorCode = h.checkInitProducerID(ctx, req); resp.ErrorCode != 0 {
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, initProducerTimeout)
	defer cancel()
	id, err := h.broker.InitProducer(ctx)
	if err != nil {
		// Kafka also returns COORDINATOR_LOAD_IN_PROGRESS while it cannot allocate an ID, and
		// clients retry. After COORDINATOR_NOT_AVAILABLE, the Java client would instead look for a
		// transaction coordinator.
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
	return resp
}

// checkInitProducerID returns the error code for a request that is denied or invalid, or 0.
func (h *recordHandler) checkInitProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) int16 {
	switch err := h.authorizer.checkCanWriteAnyTopic(ctx, req); {
	case access.IsDeniedByACL(err):
		return kerr.ClusterAuthorizationFailed.Code
	case err != nil:
		return kerr.CoordinatorLoadInProgress.Code
	case (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		return kerr.InvalidRequest.Code
	}
	return 0
}

// clientLibrary is the Kafka client library at the other end of a connection. The library
// determines the error code for a batch whose producer is unknown to the partition, because no
// single code lets all libraries continue safely.
type clientLibrary uint8

const (
	otherLibrary clientLibrary = iota
	javaLibrary
	librdkafkaLibrary
)

// identifyClientLibrary records which Kafka client library sent an ApiVersions request. It ignores
// other requests. A wrapper of librdkafka sends its own software name, but most wrappers include
// "rdkafka" in that name or in their version.
func (c *conn) identifyClientLibrary(r kmsg.Request) {
	req, ok := r.(*kmsg.ApiVersionsRequest)
	if !ok {
		return
	}
	switch name := req.ClientSoftwareName; {
	case name == "apache-kafka-java":
		c.clientLibrary = javaLibrary
	case strings.HasPrefix(name, "confluent-kafka-"), strings.Contains(name, "rdkafka"), strings.Contains(req.ClientSoftwareVersion, "rdkafka"):
		c.clientLibrary = librdkafkaLibrary
	}
}

// resendTrackerPartitionsMax limits the number of partitions that one connection's resendTracker
// tracks. If a partition's entry is evicted, the producer must resend its batch one more time.
const resendTrackerPartitionsMax = 1024

// resendTracker finds the oldest unacknowledged batch of a librdkafka producer, so that the
// producer can continue on a partition that has no state for it. That happens, for example, after a
// topic is deleted and recreated.
//
// librdkafka recovers from UNKNOWN_PRODUCER_ID only on the first attempt of a batch. If an earlier
// attempt has failed, for example at the leader of the deleted topic, both UNKNOWN_PRODUCER_ID and
// OUT_OF_ORDER_SEQUENCE_NUMBER are fatal. The producer then continues without loss only if the
// partition accepts the batch with its current, non-zero sequence number.
//
// Accepting the batch is safe only if no earlier batch is still waiting for a retry, because
// librdkafka would report the earlier batch as delivered. After a failure, librdkafka waits for all
// responses for the partition, from all brokers, and then resends its batches in order on one
// connection. A batch is therefore the oldest if it failed and then arrives again, with no earlier
// batch in between.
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
func (t *resendTracker) recordArrival(key resendKey, batch recordbatch.Producer) (oldest bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.failingPartitions[key]
	if !ok || !s.hasSameProducer(batch) {
		return false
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
