package grpcapi

import (
	"context"
	"errors"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	initTransactionsRPC = "TransactionService.InitTransactions"
	commitTxnOffsetsRPC = "TransactionService.CommitTransactionOffsets"
	endTransactionRPC   = "TransactionService.EndTransaction"
)

// producerRequests holds one valid request for each call of a transactional producer.
type producerRequests struct {
	init    *multiraftv1.InitTransactionsRequest
	offsets *multiraftv1.CommitTransactionOffsetsRequest
	end     *multiraftv1.EndTransactionRequest
	item    *multiraftv1.AppendItem
}

func (n *testNode) newProducerRequests(topicID uint64, id string) producerRequests {
	p := &multiraftv1.ProducerEpoch{ProducerId: 1 << 40}
	batch := encodeBatch(n.t, recordbatch.Producer{ID: p.GetProducerId()}, "v")
	recordbatch.SetTransactional(batch, true)
	item := newAppendItem(0, topicID, 0, batch)

	// KeepTimestamps skips the timestamp restrictions that another case may have set on the topic.
	item.TransactionalId = id
	item.KeepTimestamps = true
	return producerRequests{
		init: &multiraftv1.InitTransactionsRequest{TransactionalId: id, TimeoutMs: 60_000},
		offsets: &multiraftv1.CommitTransactionOffsetsRequest{TransactionalId: id, Producer: p,
			Commit: &multiraftv1.CommitOffsetsRequest{
				Group:       "g",
				MemberId:    "m",
				MemberEpoch: 1,
				Offsets:     []*multiraftv1.OffsetToCommit{offsetToCommit(topicID, 0, 0)},
			}},
		end:  &multiraftv1.EndTransactionRequest{TransactionalId: id, Producer: p, Commit: true},
		item: item,
	}
}

// producerCall returns a function that calls the named RPC. The function builds valid requests, and
// lets the change callback modify them before the call.
func (r *rpcErrorFixture) producerCall(rpc string, change func(producerRequests)) func() error {
	return func() error {
		c := multiraftv1.NewTransactionServiceClient(r.clientConn)
		reqs := r.newProducerRequests(r.topicID, "producer")
		if change != nil {
			change(reqs)
		}

		switch rpc {
		case initTransactionsRPC:
			return bindUnaryCall(c.InitTransactions, reqs.init)(r.ctx)
		case commitTxnOffsetsRPC:
			return bindUnaryCall(c.CommitTransactionOffsets, reqs.offsets)(r.ctx)
		case endTransactionRPC:
			return bindUnaryCall(c.EndTransaction, reqs.end)(r.ctx)
		}

		return r.appendViaBothRPCs(reqs.item)
	}
}

func (r *rpcErrorFixture) addProducerCase(rpc string, want reason.Reason, change func(producerRequests)) {
	r.addCase(rpc, want, r.producerCall(rpc, change))
}

func (r *rpcErrorFixture) addTransactionCases() {
	const appendRPC = "LogService.AppendOnce"
	r.addProducerCase(initTransactionsRPC, reason.InvalidArgument, func(q producerRequests) {
		q.init.TimeoutMs = transaction.TimeoutMillisMax + 1
	})

	withError := func(rpc string, want reason.Reason, err error) {
		r.addCase(rpc, want, r.withReplicaError(err, r.producerCall(rpc, nil)))
	}
	for _, rpc := range []string{initTransactionsRPC, commitTxnOffsetsRPC, endTransactionRPC, appendRPC} {
		r.addProducerCase(rpc, reason.InvalidArgument, func(q producerRequests) {
			long := strings.Repeat("x", transaction.IDBytesMax+1)
			q.init.TransactionalId, q.offsets.TransactionalId, q.end.TransactionalId, q.item.TransactionalId =
				long, long, long, long
		})

		withError(rpc, reason.ProducerFenced, transaction.ErrFenced)
		if rpc != initTransactionsRPC {
			r.addProducerCase(rpc, reason.UnknownTransactionalID, nil)
		}
	}

	withError(initTransactionsRPC, reason.OutcomeUnknown, transaction.ErrPreviousTxnStillEnding)
	r.addMultiStepErrorCases(initTransactionsRPC, r.producerCall(initTransactionsRPC, nil))
	r.addReplicaErrorCases(commitTxnOffsetsRPC, r.producerCall(commitTxnOffsetsRPC, nil))

	// EndTransaction returns NOT_LEADER or NO_LEADER only if the request never reached the
	// coordinator. Those errors promise that the request had no effect.
	withError(endTransactionRPC, reason.NotLeader, reason.Errorf(reason.NotLeader, "routing"))
	withError(endTransactionRPC, reason.NoLeader, reason.Errorf(reason.NoLeader, "routing"))
	withError(endTransactionRPC, reason.OutcomeUnknown, transaction.ErrPreviousTxnStillEnding)
	withError(endTransactionRPC, reason.OutcomeUnknown, errors.New("the leader has changed"))
	withError(endTransactionRPC, reason.InvalidTransactionState, transaction.ErrInvalidState)
	r.addProducerCase(endTransactionRPC, reason.InvalidArgument, func(q producerRequests) { q.end.Producer = nil })
	r.addProducerCase(endTransactionRPC, reason.InvalidArgument, func(q producerRequests) {
		q.end.Producer.Epoch = 1 << 16
	})

	withError(commitTxnOffsetsRPC, reason.ConsumerReplaced, coordinator.ErrUnknownMember)
	withError(commitTxnOffsetsRPC, reason.InvalidBatch, transaction.ErrTooManyParticipants)
	r.addProducerCase(commitTxnOffsetsRPC, reason.InvalidArgument, func(q producerRequests) {
		q.offsets.Commit.MemberId = ""
	})
	r.addProducerCase(commitTxnOffsetsRPC, reason.InvalidArgument, func(q producerRequests) { q.offsets.Commit = nil })
	r.addProducerCase(commitTxnOffsetsRPC, reason.UnknownTopic, func(q producerRequests) {
		q.offsets.Commit.Offsets[0].TopicId = 99
	})
	r.addProducerCase(commitTxnOffsetsRPC, reason.UnknownPartition, func(q producerRequests) {
		q.offsets.Commit.Offsets[0].Partition = 7
	})

	// An append is rejected if only the batch is marked as transactional, or only the item has a
	// transactional ID.
	r.addProducerCase(appendRPC, reason.InvalidBatch, func(q producerRequests) { q.item.TransactionalId = "" })
	r.addProducerCase(appendRPC, reason.InvalidBatch, func(q producerRequests) {
		recordbatch.SetTransactional(q.item.GetBatch(), false)
	})
	withError(appendRPC, reason.InvalidTransactionState, transaction.ErrInvalidState)
}

func (g *authFixture) transactionPermissionCases() []permissionCase {
	const id = "write transactional-id:tx"
	c := multiraftv1.NewTransactionServiceClient(g.clientConn)
	reqs := g.newProducerRequests(g.topicID, "tx")
	reqs.item.KeepTimestamps = false
	return []permissionCase{
		{"LogService.Append", []string{id, "write topic:orders"}, func(ctx context.Context) error {
			rpc, err := g.logClient.Append(ctx)
			must(g.t, err)
			sendItems(g.t, rpc, reqs.item)
			result := recvAppendResults(g.t, rpc)[0]
			must(g.t, rpc.CloseSend())
			// The append fails even if it is authorized, because the coordinator does not know the
			// producer.
			return rpcErrorFromAppendError(result.GetError())
		}},
		{"LogService.AppendOnce", []string{id, "write topic:orders"},
			bindUnaryCall(g.logClient.AppendOnce, &multiraftv1.AppendOnceRequest{Item: reqs.item})},
		{initTransactionsRPC, []string{id}, bindUnaryCall(c.InitTransactions, reqs.init)},
		{commitTxnOffsetsRPC, []string{id, "read group:g", "read topic:orders"},
			bindUnaryCall(c.CommitTransactionOffsets, reqs.offsets)},
		{endTransactionRPC, []string{id}, bindUnaryCall(c.EndTransaction, reqs.end)},
	}
}
