package txn

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// These are the first versions of Produce, EndTxn and TxnOffsetCommit that use version 2 of the
// transaction protocol (KIP-890).
const (
	ProduceMinVersionForTxnV2      = 12
	endTxnMinVersionForTxnV2       = 5
	offsetCommitMinVersionForTxnV2 = 5
)

// These are the first versions of Produce and TxnOffsetCommit that can return
// TRANSACTION_ABORTABLE. A transactional write outside an open transaction fails with that error.
// Older versions get INVALID_TXN_STATE.
const (
	ProduceVersionWithAbortable   = 11
	txnCommitVersionWithAbortable = 4
)

// InitProducerID serves InitProducerId with a transactional ID.
func (h *Handler) InitProducerID(
	ctx context.Context, c Conn, req *kmsg.InitProducerIDRequest,
) kmsg.Response {
	resp := kmsg.NewPtrInitProducerIDResponse()
	p := transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	resp.ProducerID = -1
	resp.ProducerEpoch = -1

	switch err := h.checkTransactionalID(ctx, req, *req.TransactionalID); {
	case err != nil:
		resp.ErrorCode = transactionErrorCode(req, err)
	case (p.ID == -1) != (p.Epoch == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code
	default:
		p, err = h.broker.Transactions().Init(ctx, transaction.InitRequest{
			ID:            *req.TransactionalID,
			TimeoutMillis: req.TransactionTimeoutMillis,
			Producer:      p,
			Connection:    c.TransactionConnection(),
		})
		resp.ProducerID = p.ID
		resp.ProducerEpoch = p.Epoch
		resp.ErrorCode = transactionErrorCode(req, err)
	}

	return resp
}

// AddPartitions serves AddPartitionsToTxn. If one partition is unknown or denied, none is added.
func (h *Handler) AddPartitions(
	ctx context.Context, c Conn, req *kmsg.AddPartitionsToTxnRequest,
) kmsg.Response {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	denied := h.checkTransactionalID(ctx, req, req.TransactionalID)
	add := transaction.AddRequest{
		ID:         req.TransactionalID,
		Producer:   transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Connection: c.TransactionConnection(),
	}

	var codes []*int16 // the error code fields in resp, one for each added partition
	allFound := true
	for _, t := range req.Topics {
		found, code := h.findTopic(ctx, req, t.Topic, denied)
		topic := kmsg.AddPartitionsToTxnResponseTopic{
			Topic:      t.Topic,
			Partitions: make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions)),
		}

		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			got.Partition = p
			if code != 0 || p < 0 || int(p) >= len(found.GetPartitions()) {
				got.ErrorCode = cmp.Or(code, kerr.UnknownTopicOrPartition.Code)
				allFound = false
				continue
			}

			codes = append(codes, &got.ErrorCode)
			add.Participants = append(add.Participants, raftcore.GroupID(found.GetPartitions()[p].GetGroupId()))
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
func (h *Handler) findTopic(
	ctx context.Context, req kmsg.Request, name string, denied error,
) (*metav1.Topic, int16) {
	if denied == nil {
		denied = h.authorizer.AuthorizeTopic(ctx, req, name)
	}

	meta := h.broker.Table().Meta
	topic, _ := meta.TopicByName(name)
	if kmsg.Key(req.Key()) == kmsg.TxnOffsetCommit {
		topic = handler.FindLiveOrDeletedTopic(meta, name)
	}
	return topic, transactionErrorCode(req, denied)
}

// checkTransactionalID authorizes req on a transactional ID, and rejects an invalid ID. Every node
// rejects an invalid ID itself, because such an ID has no coordinator to send the client to.
func (h *Handler) checkTransactionalID(ctx context.Context, req kmsg.Request, id string) error {
	err := h.authorizer.AuthorizeTransactionalID(ctx, req, id)
	if err == nil && !transaction.IsValidID(id) {
		return transaction.ErrInvalidID
	}
	return err
}

// checkTxnIDAndConsumerGroup checks that the transactional ID is valid, and that the caller is
// authorized for both the ID and the consumer group.
func (h *Handler) checkTxnIDAndConsumerGroup(ctx context.Context, req kmsg.Request, id, group string) error {
	if err := h.checkTransactionalID(ctx, req, id); err != nil {
		return err
	}
	return h.authorizer.AuthorizeGroup(ctx, req, group)
}

// AddOffsets serves AddOffsetsToTxn, which adds the consumer group's coordinator to the transaction.
func (h *Handler) AddOffsets(ctx context.Context, c Conn, req *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	transactions := h.broker.Transactions()
	g, err := transactions.CoordinatorGroup(req.Group)
	if err = cmp.Or(h.checkTxnIDAndConsumerGroup(ctx, req, req.TransactionalID, req.Group), err); err == nil {
		err = transactions.Add(ctx, transaction.AddRequest{
			ID:           req.TransactionalID,
			Producer:     transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
			Participants: []raftcore.GroupID{g},
			Connection:   c.TransactionConnection(),
		})
	}

	resp.ErrorCode = transactionErrorCode(req, err)
	return resp
}

// EndTxn serves the EndTxn request.
func (h *Handler) EndTxn(ctx context.Context, c Conn, req *kmsg.EndTxnRequest) kmsg.Response {
	end := transaction.EndRequest{
		ID:       req.TransactionalID,
		Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Commit:   req.Commit,
	}

	end.RaiseEpoch = req.Version >= endTxnMinVersionForTxnV2
	if !end.RaiseEpoch {
		end.Connection = c.TransactionConnection()
		c.NoteTransaction()
	}

	next := transaction.NoProducer
	err := h.checkTransactionalID(ctx, req, req.TransactionalID)
	if err == nil {
		next, err = h.broker.Transactions().End(ctx, end)
	}

	// Kafka Streams recovers from PRODUCER_FENCED, but not from TRANSACTION_ABORTABLE (KAFKA-20785).
	if c.IsJavaClient() && errors.Is(err, transaction.ErrAbortedByCoordinator) {
		err = transaction.ErrFenced
	}

	resp := kmsg.NewPtrEndTxnResponse()
	resp.ProducerID = next.ID
	resp.ProducerEpoch = next.Epoch
	resp.ErrorCode = transactionErrorCode(req, err)
	return resp
}

// CommitOffsets serves TxnOffsetCommit. As in OffsetCommit, partitions can fail individually.
func (h *Handler) CommitOffsets(
	ctx context.Context, c Conn, req *kmsg.TxnOffsetCommitRequest,
) kmsg.Response {
	commit := &actors.TransactionalOffsetCommit{
		Writer: transaction.Writer{
			ID:       req.TransactionalID,
			Producer: transaction.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		},
		Request: &coordinator.OffsetCommitRequest{
			NowMillis:  time.Now().UnixMilli(),
			Group:      req.Group,
			User:       access.UserFromContext(ctx),
			Generation: req.Generation,
			MemberID:   handler.ValidUTF8(req.MemberID),
			InstanceID: handler.StringOrEmpty(req.InstanceID),
		},
	}

	commit.Writer.AddsParticipant = req.Version >= offsetCommitMinVersionForTxnV2
	if !commit.Writer.AddsParticipant {
		commit.Connection = c.TransactionConnection()
		c.NoteTransaction()
	}

	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	denied := h.checkTxnIDAndConsumerGroup(ctx, req, req.TransactionalID, req.Group)
	if denied == nil && req.Generation < 0 && h.broker.Table().Meta.IsQueueName(req.Group) {
		denied = coordinator.ErrUnknownGroup // a consumer group must not take the name of a share group
	}

	var codes []*int16 // the error code fields in resp, one for each offset to commit
	for _, t := range req.Topics {
		found, code := h.findTopic(ctx, req, t.Topic, denied)
		topic := kmsg.TxnOffsetCommitResponseTopic{
			Topic:      t.Topic,
			Partitions: make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions)),
		}

		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			got.Partition = p.Partition
			if code != 0 || p.Partition < 0 || int(p.Partition) >= len(found.GetPartitions()) {
				got.ErrorCode = cmp.Or(code, kerr.UnknownTopicOrPartition.Code)
				continue
			}

			codes = append(codes, &got.ErrorCode)
			commit.Request.Offsets = append(commit.Request.Offsets, &coordinatorv1.Committed{
				TopicId:     found.GetTopicId(),
				Partition:   uint32(p.Partition),
				Offset:      p.Offset,
				LeaderEpoch: p.LeaderEpoch,
				Metadata:    handler.StringOrEmpty(p.Metadata),
			})
		}

		resp.Topics = append(resp.Topics, topic)
	}

	if len(codes) == 0 {
		return resp
	}

	rejected, err := h.broker.Transactions().CommitOffsets(ctx, commit)
	for i, code := range codes {
		*code = transactionErrorCode(req, cmp.Or(err, rejected[i]))
		switch {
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
