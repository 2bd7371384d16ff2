package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker"
)

// transactionHandler serves the requests of transactional producers.
type transactionHandler struct {
	broker     *broker.Direct
	authorizer *authorizer
}

// These are the first versions of Produce, EndTxn and TxnOffsetCommit that use version 2 of the
// transaction protocol (KIP-890).
const (
	produceMinVersionForTxnV2      = 12
	endTxnMinVersionForTxnV2       = 5
	offsetCommitMinVersionForTxnV2 = 5
)

// These are the first versions of Produce and TxnOffsetCommit that can return
// TRANSACTION_ABORTABLE. A transactional write outside an open transaction fails with that error.
// Older versions get INVALID_TXN_STATE.
const (
	produceVersionWithAbortable   = 11
	txnCommitVersionWithAbortable = 4
)

// producerFencedMinVersions holds the first version of each request that can return PRODUCER_FENCED
// instead of INVALID_PRODUCER_EPOCH.
var producerFencedMinVersions = map[kmsg.Key]int16{kmsg.InitProducerID: 4, kmsg.AddPartitionsToTxn: 2, kmsg.AddOffsetsToTxn: 2, kmsg.EndTxn: 2}

// transactionErrorCodes maps the errors of package transaction to Kafka errors. An error that is
// not listed becomes COORDINATOR_LOAD_IN_PROGRESS, after which clients repeat the request on the
// same connection.
var transactionErrorCodes = map[transaction.Error]*kerr.Error{
	transaction.ErrFenced:                 kerr.InvalidProducerEpoch,
	transaction.ErrUnknownProducer:        kerr.InvalidProducerIDMapping,
	transaction.ErrInvalidState:           kerr.InvalidTxnState,
	transaction.ErrAbortedByCoordinator:   kerr.TransactionAbortable,
	transaction.ErrInvalidID:              kerr.InvalidRequest,
	transaction.ErrInvalidTimeout:         kerr.InvalidTransactionTimeout,
	transaction.ErrTooManyParticipants:    kerr.PolicyViolation,
	transaction.ErrUnknownID:              kerr.TransactionalIDNotFound,
	transaction.ErrPreviousTxnStillEnding: kerr.ConcurrentTransactions,
}

// transactionErrorCode converts err, the result of req, to a Kafka error code. It returns 0 for
// nil. If it is unknown whether the request took effect, the code is always retriable.
func transactionErrorCode(req kmsg.Request, err error) int16 {
	rejection, ok := errors.AsType[transaction.Error](err)
	if !ok {
		return groupErrorCode(err)
	}
	if since, ok := producerFencedMinVersions[kmsg.Key(req.Key())]; ok && rejection == transaction.ErrFenced && req.GetVersion() >= since {
		return kerr.ProducerFenced.Code
	}
	return cmp.Or(transactionErrorCodes[rejection], kerr.CoordinatorLoadInProgress).Code
}

// transactionConnection identifies connection c to the transaction coordinator. In version 1 of the
// transaction protocol, the coordinator uses it to detect delayed requests from an abandoned
// connection.
func (c *conn) transactionConnection() transaction.Connection {
	return transaction.Connection{
		ID:           c.id,
		NewestID:     c.listener.server.lastConnID.Load(),
		MayNotRepeat: c.clientLibrary() == unnamedLibrary,
	}
}

// initProducerID serves InitProducerId with a transactional ID.
func (h *transactionHandler) initProducerID(ctx context.Context, c *conn, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp, p := kmsg.NewPtrInitProducerIDResponse(), transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	switch err := h.checkTransactionalID(ctx, req, *req.TransactionalID); {
	case err != nil:
		resp.ErrorCode = transactionErrorCode(req, err)
	case (p.ID == -1) != (p.Epoch == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code
	case !h.broker.Transactions().Enabled():
		// The cluster version does not allow transactions. Return a code that clients do not retry.
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
	default:
		p, err = h.broker.Transactions().Init(ctx, transaction.InitRequest{ID: *req.TransactionalID, TimeoutMillis: req.TransactionTimeoutMillis, Producer: p, Connection: c.transactionConnection()})
		resp.ProducerID, resp.ProducerEpoch, resp.ErrorCode = p.ID, p.Epoch, transactionErrorCode(req, err)
	}
	return resp
}

// addPartitions serves AddPartitionsToTxn. If one partition is unknown or denied, none is added.
func (h *transactionHandler) addPartitions(ctx context.Context, c *conn, req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	resp, denied := kmsg.NewPtrAddPartitionsToTxnResponse(), h.checkTransactionalID(ctx, req, req.TransactionalID)
	add := transaction.AddRequest{ID: req.TransactionalID, Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Connection: c.transactionConnection()}
	var codes []*int16 // the error code fields in resp, one for each added partition
	allFound := true
	for _, t := range req.Topics {
		found, code := h.findTopic(ctx, req, t.Topic, denied)
		topic := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic, Partitions: make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))}
		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			if got.Partition = p; code != 0 || p < 0 || int(p) >= len(found.GetPartitions()) {
				got.ErrorCode, allFound = cmp.Or(code, kerr.UnknownTopicOrPartition.Code), false
				continue
			}
			codes, add.Participants = append(codes, &got.ErrorCode), append(add.Participants, raftcore.GroupID(found.GetPartitions()[p].GetGroupId()))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	result := kerr.OperationNotAttempted.Code
	if allFound && len(codes) > 0 {
		result = transactionErrorCode(req, h.broker.Transactions().Add(ctx, add))
	}
	for _, code := range codes {
		*code = result
	}
	return resp
}

// findTopic looks up and authorizes a topic of a transactional request. The first result is the
// topic, or nil if it is unknown. The second is the error code for the topic's partitions, or 0.
//
// denied is the error that rejected the whole request, if any. It determines the code instead of
// the topic's ACLs.
func (h *transactionHandler) findTopic(ctx context.Context, req kmsg.Request, name string, denied error) (*metav1.Topic, int16) {
	if denied == nil {
		denied = h.authorizer.authorizeTopic(ctx, req, name)
	}
	meta := h.broker.Table().Meta
	topic, _ := meta.TopicByName(name)
	if kmsg.Key(req.Key()) == kmsg.TxnOffsetCommit {
		topic = findLiveOrDeletedTopic(meta, name)
	}
	return topic, transactionErrorCode(req, denied)
}

// checkTransactionalID authorizes req on a transactional ID, and rejects an invalid ID. Every node
// rejects an invalid ID itself, because such an ID has no coordinator to send the client to.
func (h *transactionHandler) checkTransactionalID(ctx context.Context, req kmsg.Request, id string) error {
	err := h.authorizer.authorizeTransactionalID(ctx, req, id)
	if err == nil && !transaction.IsValidID(id) {
		return transaction.ErrInvalidID
	}
	return err
}

// checkTxnIDAndConsumerGroup checks that the transactional ID is valid, and that the caller is
// authorized for both the ID and the consumer group.
func (h *transactionHandler) checkTxnIDAndConsumerGroup(ctx context.Context, req kmsg.Request, id, group string) error {
	if err := h.checkTransactionalID(ctx, req, id); err != nil {
		return err
	}
	return h.authorizer.authorizeGroup(ctx, req, group)
}

// addOffsets serves AddOffsetsToTxn, which adds the consumer group's coordinator to the transaction.
func (h *transactionHandler) addOffsets(ctx context.Context, c *conn, req *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	resp, transactions := kmsg.NewPtrAddOffsetsToTxnResponse(), h.broker.Transactions()
	g, err := transactions.CoordinatorGroup(req.Group)
	if err = cmp.Or(h.checkTxnIDAndConsumerGroup(ctx, req, req.TransactionalID, req.Group), err); err == nil {
		err = transactions.Add(ctx, transaction.AddRequest{
			ID: req.TransactionalID, Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Participants: []raftcore.GroupID{g}, Connection: c.transactionConnection(),
		})
	}
	resp.ErrorCode = transactionErrorCode(req, err)
	return resp
}

func (h *transactionHandler) endTxn(ctx context.Context, c *conn, req *kmsg.EndTxnRequest) kmsg.Response {
	end := transaction.EndRequest{ID: req.TransactionalID, Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Commit: req.Commit}
	if end.RaiseEpoch = req.Version >= endTxnMinVersionForTxnV2; !end.RaiseEpoch {
		end.Connection = c.transactionConnection()
		c.listener.server.noteTransaction()
	}
	next, err := transaction.NoProducer, h.checkTransactionalID(ctx, req, req.TransactionalID)
	if err == nil {
		next, err = h.broker.Transactions().End(ctx, end)
	}

	// Kafka Streams recovers from PRODUCER_FENCED, but not from TRANSACTION_ABORTABLE (KAFKA-20785).
	if c.clientLibrary() == javaLibrary && errors.Is(err, transaction.ErrAbortedByCoordinator) {
		err = transaction.ErrFenced
	}

	resp := kmsg.NewPtrEndTxnResponse()
	resp.ProducerID, resp.ProducerEpoch, resp.ErrorCode = next.ID, next.Epoch, transactionErrorCode(req, err)
	return resp
}

// commitOffsets serves TxnOffsetCommit. As in OffsetCommit, partitions can fail individually.
func (h *transactionHandler) commitOffsets(ctx context.Context, c *conn, req *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	commit := &actors.TransactionalOffsetCommit{
		Writer:  transaction.Writer{ID: req.TransactionalID, Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}},
		Request: &coordinator.OffsetCommitRequest{Group: req.Group, Generation: req.Generation, MemberID: sanitizeUTF8(req.MemberID), InstanceID: stringOrEmpty(req.InstanceID)},
	}
	if commit.Writer.AddsParticipant = req.Version >= offsetCommitMinVersionForTxnV2; !commit.Writer.AddsParticipant {
		commit.Connection = c.transactionConnection()
		c.listener.server.noteTransaction()
	}
	resp, denied := kmsg.NewPtrTxnOffsetCommitResponse(), h.checkTxnIDAndConsumerGroup(ctx, req, req.TransactionalID, req.Group)
	var codes []*int16 // the error code fields in resp, one for each offset to commit
	for _, t := range req.Topics {
		found, code := h.findTopic(ctx, req, t.Topic, denied)
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, Partitions: make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))}
		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			if got.Partition = p.Partition; code != 0 || p.Partition < 0 || int(p.Partition) >= len(found.GetPartitions()) {
				got.ErrorCode = cmp.Or(code, kerr.UnknownTopicOrPartition.Code)
				continue
			}
			codes = append(codes, &got.ErrorCode)
			commit.Request.Offsets = append(commit.Request.Offsets, &coordinatorv1.Committed{
				TopicId: found.GetTopicId(), Partition: uint32(p.Partition), Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: stringOrEmpty(p.Metadata)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if len(codes) == 0 {
		return resp
	}
	rejected, err := h.broker.Transactions().CommitOffsets(ctx, commit)
	for i, code := range codes {
		switch *code = transactionErrorCode(req, cmp.Or(err, rejected[i])); {
		case *code == kerr.StaleMemberEpoch.Code:
			// Producers do not handle STALE_MEMBER_EPOCH, so return the classic protocol's
			// equivalent.
			*code = kerr.IllegalGeneration.Code
		case *code == kerr.InvalidTxnState.Code && req.Version >= txnCommitVersionWithAbortable:
			*code = kerr.TransactionAbortable.Code
		}
	}
	return resp
}
