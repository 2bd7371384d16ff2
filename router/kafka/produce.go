package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/kafka/internal/txn"
	"github.com/multiraftd/multiraftd/router/reason"
)

// recordHandler serves the requests that write, read and delete records, and look up offsets.
type recordHandler struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup

	replicaSelector broker.ReplicaSelector
}

// The timeout of a Produce, ListOffsets or DeleteRecords request is clamped to this range. Kafka
// does not count the leader's local work against the timeout, so even a request with a very short
// timeout can succeed there. The minimum lets such a request succeed here too.
const (
	recordRequestTimeoutMin = time.Second
	recordRequestTimeoutMax = 30 * time.Second
)

func recordRequestTimeout(millis int32) time.Duration {
	return min(recordRequestTimeoutMax, max(recordRequestTimeoutMin, time.Duration(millis)*time.Millisecond))
}

const (
	produceLeaderHintMinVersion = 10   // first version of Produce that has leader hints
	produceTopicIDMinVersion    = 13   // first version of Produce that identifies topics by ID
	acksAll                     = -1   // the value of acks that waits for replication
	batchFormatVersion          = 2    // the magic byte of a record batch
	transactionalBatchFlag      = 0x10 // a bit in the attributes of a record batch
)

var (
	errNoTransactionalID = handler.NewError(kerr.TransactionalIDAuthorizationFailed.Code,
		"the request has a transactional batch, but no transactional ID")
	errInvalidTransactionalID = handler.NewError(kerr.InvalidRequest.Code, transaction.ErrInvalidID.Error())
	errProduceUnknownTopicID  = handler.NewError(kerr.UnknownTopicID.Code, "no topic has this ID")
)

// produceTimeout returns how long to wait for an append. An append that has not completed by then
// has an unknown outcome. As in Kafka, the request's timeout applies only to acks=all.
func produceTimeout(req *kmsg.ProduceRequest) time.Duration {
	if req.Acks != acksAll {
		return recordRequestTimeoutMax
	}
	return recordRequestTimeout(req.TimeoutMillis)
}

// produceTopicKey identifies a topic of a Produce request by name or by ID, depending on the
// version.
type produceTopicKey struct {
	name string
	id   [16]byte
}

// pendingProduceTopic is one topic of a Produce request whose batches are being appended.
type pendingProduceTopic struct {
	key     produceTopicKey
	topic   *metav1.Topic // nil if the lookup failed
	batches []pendingProduceBatch
}

// pendingProduceBatch is one record batch of a Produce request that is being appended.
type pendingProduceBatch struct {
	partition       int32
	localLeader     *broker.LeaderPartition // nil unless this node leads the partition
	inFlightAppend  *broker.Appending
	err             error // set if the append could not start, or has failed
	isSingleV2Batch bool  // the partition's data is exactly one batch of the current format
	transactional   bool
	requestVersion  int16

	library clientLibrary
	// resendTracker is set only for a batch from an idempotent producer that does not restart its
	// sequence numbers. resendKey and producer identify the batch in calls to the resendTracker.
	resendTracker *resendTracker
	resendKey     resendKey
	producer      recordbatch.Producer
}

// produce starts the appends of a request in order. The returned function waits for all of them and
// builds the response.
func (h *recordHandler) produce(ctx context.Context, c *conn, r kmsg.Request) buildResponseFunc {
	req := r.(*kmsg.ProduceRequest)
	acks := req.Acks
	timeout := produceTimeout(req)
	sendsHints := req.Version >= produceLeaderHintMinVersion
	arrivedAt := time.Now()
	hintDeadline := arrivedAt.Add(leaderWaitMax)

	// req must not be used after Send, because its record batches point into a buffer that is then
	// reused.
	appends := h.broker.NewAppendGroup(arrivedAt.Add(timeout))
	started := h.startProduce(ctx, c, req, appends)
	appends.Send(c.takeProduceBody())
	c.unansweredProduces.Add(1)

	throttledUntil := c.throttleForProduceQuota(h.broker.Quotas().Owed(ctx, access.Appends))
	return func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		resp := kmsg.NewPtrProduceResponse()
		failed := false
		messages := handler.MessageLimiter{}
		for _, pending := range started {
			t := kmsg.NewProduceResponseTopic()
			t.Topic = pending.key.name
			t.TopicID = pending.key.id
			t.Partitions = make([]kmsg.ProduceResponseTopicPartition, 0, len(pending.batches))
			for _, b := range pending.batches {
				p := b.awaitResult(ctx, &messages)
				if r := reason.FromError(b.err); sendsHints && (r == reason.NotLeader || r == reason.NoLeader) {
					h.addProduceLeaderHint(ctx, resp, &p, pending.topic, hintDeadline)
				}
				t.Partitions = append(t.Partitions, p)
				failed = failed || p.ErrorCode != 0
			}
			resp.Topics = append(resp.Topics, t)
		}

		c.unansweredProduces.Add(-1)
		resp.ThrottleMillis = millisUntil(throttledUntil)
		return c.finishProduce(acks, resp, failed)
	}
}

// finishProduce returns the response to send, or nil if the client expects none.
func (c *conn) finishProduce(acks int16, resp *kmsg.ProduceResponse, hasError bool) kmsg.Response {
	if acks != 0 {
		return resp
	}

	// With acks=0, closing the connection is the only way to report an error. The client then
	// refreshes its metadata.
	if hasError {
		_ = c.Conn.Close()
	}
	return nil
}

// startProduce adds each batch of a request to appends. If a partition is listed twice, both
// batches are stored, whereas Kafka silently drops the first.
func (h *recordHandler) startProduce(
	ctx context.Context, c *conn, req *kmsg.ProduceRequest, appends *broker.AppendGroup,
) []pendingProduceTopic {
	// As in Kafka, an error from this check fails every partition of the request.
	denied := h.checkTransactionalProduce(ctx, req)
	rejections := c.large.rejections
	c.large.rejections = nil

	started := make([]pendingProduceTopic, len(req.Topics))
	for i, t := range req.Topics {
		pending := &started[i]
		pending.key = produceTopicKey{t.Topic, t.TopicID}
		pending.batches = make([]pendingProduceBatch, len(t.Partitions))
		err := denied
		if err == nil {
			pending.topic, err = h.findProduceTopic(ctx, req, pending.key)
		}
		if err == nil {
			err = handler.CheckNotOffsetsTopic(pending.topic, "produce to")
		}

		for j, p := range t.Partitions {
			b := &pending.batches[j]
			b.partition = p.Partition
			b.err = err
			b.requestVersion = req.Version

			opts := broker.AppendOptions{OldestUnacked: h.inspectBatchHeader(c, b, pending.key, p.Records)}
			b.transactional = req.TransactionID != nil && isTransactionalBatch(p)
			if b.transactional {
				opts.Transaction = &transaction.Writer{
					ID:              *req.TransactionID,
					AddsParticipant: req.Version >= txn.ProduceMinVersionForTxnV2,
				}
			}

			if b.err == nil {
				b.localLeader, b.err = h.broker.LeaderPartitionByID(pending.topic.GetTopicId(), p.Partition)
			}
			if b.err == nil {
				b.err = rejections[batchPosition{i, j}]
			}
			if b.err == nil {
				b.inFlightAppend, b.err = appends.Append(ctx, b.localLeader, p.Records, opts)
			}
		}
	}
	return started
}

// checkTransactionalProduce returns an error if req has a transactional batch that the caller may
// not write.
func (h *recordHandler) checkTransactionalProduce(ctx context.Context, req *kmsg.ProduceRequest) error {
	switch {
	case !slices.ContainsFunc(req.Topics, func(t kmsg.ProduceRequestTopic) bool {
		return slices.ContainsFunc(t.Partitions, isTransactionalBatch)
	}):
		return nil
	case req.TransactionID == nil:
		return errNoTransactionalID
	case !transaction.IsValidID(*req.TransactionID):
		return errInvalidTransactionalID
	}
	return h.authorizer.AuthorizeTransactionalID(ctx, req, *req.TransactionID)
}

func isTransactionalBatch(p kmsg.ProduceRequestTopicPartition) bool {
	var header kmsg.RecordBatch
	return header.ReadFrom(p.Records) == nil && header.Magic == batchFormatVersion &&
		header.Attributes&transactionalBatchFlag != 0
}

// findProduceTopic looks up a topic and checks that the caller may write to it. A lookup by the ID
// of a deleted topic fails, even if a new topic has the same name.
func (h *recordHandler) findProduceTopic(
	ctx context.Context, req *kmsg.ProduceRequest, key produceTopicKey,
) (*metav1.Topic, error) {
	if req.Version < produceTopicIDMinVersion {
		return h.authorizer.FindTopic(ctx, req, &key.name, key.id)
	}

	t, ok := h.broker.Table().Meta.Topic(h.metadataLookup.TopicIDFromUUID(key.id))
	if !ok {
		return nil, errProduceUnknownTopicID
	}
	if err := h.authorizer.AuthorizeTopic(ctx, req, t.GetName()); err != nil {
		return nil, err
	}
	return t, nil
}

// inspectBatchHeader checks whether batch is exactly one record batch of format version 2. It
// stores the result in b, together with the client library and producer details that are needed to
// build the response.
//
// It returns true if the batch is known to be its producer's oldest unacknowledged batch (see
// resendTracker).
func (h *recordHandler) inspectBatchHeader(
	c *conn, b *pendingProduceBatch, topic produceTopicKey, batch []byte,
) (oldestUnacked bool) {
	var header kmsg.RecordBatch
	b.isSingleV2Batch = header.ReadFrom(batch) == nil && header.Magic == batchFormatVersion &&
		len(batch) == recordbatch.HeaderBytes+len(header.Records)
	b.library = c.clientLibrary()
	if b.library.restartsSequence() || !b.isSingleV2Batch || header.ProducerID < 0 {
		return false
	}

	b.resendTracker = &c.resendTracker
	b.resendKey = newResendKey(topic, b.partition)
	b.producer = recordbatch.Producer{
		ID:       header.ProducerID,
		Epoch:    header.ProducerEpoch,
		Sequence: header.FirstSequence,
	}

	isAlone := b.library.sendsOneBatchAtATime() && c.unansweredProduces.Load() == 0
	return b.resendTracker.recordArrival(b.resendKey, b.producer, isAlone)
}

// awaitResult waits for the append to complete and returns the partition's response entry.
func (b *pendingProduceBatch) awaitResult(
	ctx context.Context, messages *handler.MessageLimiter,
) kmsg.ProduceResponseTopicPartition {
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition = b.partition
	p.BaseOffset = -1
	if b.err == nil {
		var receipt *multiraftv1.Receipt
		receipt, b.err = b.inFlightAppend.Wait(ctx)
		p.BaseOffset = receipt.GetFirstOffset()
		if b.err == nil {
			p.LogAppendTime = b.inFlightAppend.LogAppendTime(ctx, receipt)
		}
	}

	if b.resendTracker != nil {
		b.resendTracker.recordResult(b.resendKey, b.producer, b.err == nil)
	}
	if b.err != nil {
		p.BaseOffset = -1
		p.ErrorCode, p.ErrorMessage = messages.WithMessage(b.err)
	}
	if reason.FromError(b.err) == reason.UnknownProducer {
		p.ErrorCode = b.unknownProducerErrorCode()
	}

	if b.transactional && slices.Contains(transactionCoordinatorErrors, p.ErrorCode) {
		if p.ErrorCode == kerr.InvalidTxnState.Code && b.requestVersion >= txn.ProduceVersionWithAbortable {
			p.ErrorCode = kerr.TransactionAbortable.Code
		}
	} else if b.localLeader != nil && b.isSingleV2Batch && !slices.Contains(errorsOmittingLogStartOffset, p.ErrorCode) {
		p.LogStartOffset = int64(b.localLeader.LogStart())
		p.ErrorRecords = invalidRecordErrors(b.err)
	}

	return p
}

// transactionCoordinatorErrors lists the errors with which the transaction coordinator rejects a
// transactional batch. With these errors, Kafka's Produce response has a log start offset of -1.
var transactionCoordinatorErrors = []int16{
	kerr.InvalidProducerEpoch.Code, kerr.InvalidProducerIDMapping.Code, kerr.InvalidTxnState.Code,
}

// errorsOmittingLogStartOffset lists the append errors for which Kafka's Produce response has a log
// start offset of -1.
var errorsOmittingLogStartOffset = []int16{
	kerr.UnknownTopicOrPartition.Code, kerr.NotLeaderForPartition.Code, kerr.KafkaStorageError.Code,
	kerr.MessageTooLarge.Code, kerr.CorruptMessage.Code,
}

// unknownProducerErrorCode returns the error code for a batch that has a non-zero sequence number
// although the partition has no state for its producer. There are three causes: the batch arrived
// before the producer's first batch, the topic was recreated or restored, or the producer state has
// expired.
func (b *pendingProduceBatch) unknownProducerErrorCode() int16 {
	switch {
	case b.resendTracker != nil:
		// Make the producer resend its batches, so that resendTracker can find the oldest one.
		// Every library resends after NOT_LEADER_FOR_PARTITION, and librdkafka does not count the
		// attempt against its retry limit.
		return kerr.NotLeaderForPartition.Code
	case b.library == javaLibrary:
		// After OUT_OF_ORDER_SEQUENCE_NUMBER, the Java client starts a new producer epoch only if
		// it has no earlier batch pending. After UNKNOWN_PRODUCER_ID it always starts a new epoch,
		// so a pending earlier batch could be stored twice.
		return kerr.OutOfOrderSequenceNumber.Code
	}
	return kerr.UnknownProducerID.Code
}

// addProduceLeaderHint adds the partition's leader and its address to the response, so that the
// client can retry without a Metadata request (KIP-951). It waits until the deadline for a leader
// to be known. It adds nothing if there is still no leader, or if the leader has no Kafka address.
//
// The wait is needed during a leadership transfer, when the old leader briefly does not know the
// new one. Without a hint, franz-go can pause the partition for 5 seconds, its minimum time between
// Metadata requests.
func (h *recordHandler) addProduceLeaderHint(
	ctx context.Context,
	resp *kmsg.ProduceResponse,
	p *kmsg.ProduceResponseTopicPartition,
	t *metav1.Topic,
	deadline time.Time,
) {
	if p.Partition < 0 || int(p.Partition) >= len(t.GetPartitions()) {
		return
	}

	leader := awaitLeader(ctx, h.broker, t.GetPartitions()[p.Partition], deadline).Leader
	node, known := h.broker.Table().Meta.Node(leader.Node)
	addr, advertised := h.metadataLookup.BrokerForNode(node)
	if !known || !advertised {
		return
	}

	p.CurrentLeader.LeaderID = addr.NodeID
	p.CurrentLeader.LeaderEpoch = handler.LeaderEpoch(leader.Term)
	if !slices.ContainsFunc(resp.Brokers, func(b kmsg.ProduceResponseBroker) bool { return b.NodeID == addr.NodeID }) {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{
			NodeID: addr.NodeID,
			Host:   addr.Host,
			Port:   addr.Port,
			Rack:   addr.Rack,
		})
	}
}

// invalidRecordErrors returns the per-record errors for a Produce response, if err rejects a batch
// because of out-of-range timestamps, missing keys or schema validation. It returns nil for any other error.
func invalidRecordErrors(err error) (records []kmsg.ProduceResponseTopicPartitionErrorRecord) {
	if e, ok := errors.AsType[*reason.Error](err); ok {
		message := "the timestamp is out of range"
		if e.Reason == reason.InvalidBatch {
			message = "a compacted topic does not accept a record without a key"
		}

		for i, index := range e.InvalidRecordIndexes {
			record := kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: index, ErrorMessage: &message}
			if len(e.InvalidRecordMessages) > 0 {
				record.ErrorMessage = &e.InvalidRecordMessages[i]
			}
			records = append(records, record)
		}
	}
	return records
}
