package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const transactionTimeoutMillis = 600_000 // outlasts any pause

// transactionCases time one step of a transaction in all partitions of f.topic.
var transactionCases = []benchCase{
	{name: "AddPartitionsToTxn", plan: inTransaction(func(t *transaction) operation {
		return t.addPartitionsOp().withCleanup(t.abort)
	})},
	{name: "TxnOffsetCommit", plan: inTransaction(func(t *transaction) operation {
		return t.commitOffsetsOp().withSetup(t.addOffsets).withCleanup(t.abort)
	})},
	{name: "EndTxn", plan: inTransaction(func(t *transaction) operation {
		return t.endOp(true).withSetup(t.write).withCleanup(t.awaitEnd)
	})},
	{name: "WriteTxnMarkers", plan: inTransaction(func(t *transaction) operation {
		return t.writeMarkersOp().withSetup(t.write).withCleanup(t.awaitEnd)
	})},
	{name: "DescribeTransactions/open", plan: inTransaction(func(t *transaction) operation {
		request := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{t.id}}
		hasAll := func(topic kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
			return len(topic.Partitions) == t.size
		}
		return inspectedKafkaOp(1, t.toOwnCoordinator(request), every("all partitions", hasAll)).
			withSetup(t.write).withCleanup(t.abort)
	})},
	{
		name: "rpc.DescribeTransaction", peer: onKafka("DescribeTransactions/open"),
		plan: inTransaction(describeTransaction),
	},
	{
		name: "rpc.CommitTransactionOffsets", peer: onKafka("TxnOffsetCommit"),
		plan: inTransaction(commitTransactionOffsets),
	},
	{name: "rpc.EndTransaction", peer: onKafka("EndTxn"), plan: inTransaction(func(t *transaction) operation {
		request := &multiraftv1.EndTransactionRequest{TransactionalId: t.id, Producer: t.rpcProducer(), Commit: true}
		return rpcOp(t.rpc().EndTransaction, request).withSetup(t.write)
	})},
	{
		name: "rpc.AbortTransaction", peer: onKafka("WriteTxnMarkers"),
		plan: inTransaction(func(t *transaction) operation {
			request := &multiraftv1.AbortTransactionRequest{TransactionalId: t.id}
			findSequence := inspectedRPCOp(t.rpc().DescribeTransaction,
				&multiraftv1.DescribeTransactionRequest{TransactionalId: t.id},
				func(r *multiraftv1.DescribeTransactionResponse) error {
					request.Sequence = r.GetSequence()
					return nil
				})
			return rpcOp(t.rpc().AbortTransaction, request).withSetup(t.write, findSequence.do).withCleanup(t.awaitEnd)
		}),
	},
}

// transaction is the only transaction of a new transactional ID.
type transaction struct {
	*fixture
	id       string
	producer producerEpoch
}

// inTransaction plans each repetition for a newly initialized producer.
func inTransaction(plan func(*transaction) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		var t *transaction
		return fresh(func() operation { return plan(t) }).withSetup(func(ctx context.Context) error {
			t = &transaction{fixture: f, id: f.uniqueName("transaction")}
			return t.init(ctx)
		})
	}
}

func initProducerRequest(transactionalID string) kmsg.Request {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &transactionalID, transactionTimeoutMillis
	return request
}

func (t *transaction) toOwnCoordinator(request kmsg.Request) requestBuilder {
	return t.toCoordinator(transactionKey, t.id, request)
}

func (t *transaction) init(ctx context.Context) error {
	keep := func(responses []kmsg.InitProducerIDResponse) error {
		t.producer = producerEpoch{responses[0].ProducerID, responses[0].ProducerEpoch}
		return nil
	}
	return eventually(inspectedKafkaOp(1, t.toOwnCoordinator(initProducerRequest(t.id)), keep).do)(ctx)
}

// awaitEnd waits until all partitions have their markers, which must precede a new epoch.
func (t *transaction) awaitEnd(ctx context.Context) error { return t.init(ctx) }

func (t *transaction) abort(ctx context.Context) error {
	return t.endOp(false).withCleanup(t.awaitEnd).do(ctx)
}

func (t *transaction) rpcProducer() *multiraftv1.ProducerEpoch {
	return &multiraftv1.ProducerEpoch{ProducerId: t.producer.id, Epoch: int32(t.producer.epoch)}
}

func (t *transaction) addPartitionsOp() operation {
	request := &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: t.id, ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.topic, Partitions: partitionNumbers(t.size)}},
	}
	return kafkaOp[kmsg.AddPartitionsToTxnResponseTopicPartition](t.size, t.toOwnCoordinator(request))
}

// write appends one record to each partition.
func (t *transaction) write(ctx context.Context) error {
	build := func(topics []topicPartitions) kmsg.Request {
		request := produceRequest(topics, encodeBatch(1, &t.producer))
		request.TransactionID = &t.id
		return request
	}
	return kafkaOp[kmsg.ProduceResponseTopicPartition](t.size, t.toLeaders([]string{t.topic}, build)).
		withSetup(t.addPartitionsOp().do).do(ctx)
}

func (t *transaction) addOffsets(ctx context.Context) error {
	request := &kmsg.AddOffsetsToTxnRequest{
		TransactionalID: t.id, ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch, Group: committingGroup,
	}
	return kafkaOp[kmsg.AddOffsetsToTxnResponse](1, t.toOwnCoordinator(request)).
		withSetup(t.commitInAllPartitions).do(ctx)
}

func (t *transaction) commitOffsetsOp() operation {
	partitions := generate(t.size, func(p int) kmsg.TxnOffsetCommitRequestTopicPartition {
		return kmsg.TxnOffsetCommitRequestTopicPartition{Partition: int32(p), Offset: committedOffset, LeaderEpoch: -1}
	})
	request := &kmsg.TxnOffsetCommitRequest{
		TransactionalID: t.id, ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch,
		Group: committingGroup, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: t.topic, Partitions: partitions}},
	}
	return kafkaOp[kmsg.TxnOffsetCommitResponseTopicPartition](t.size,
		t.toCoordinator(groupKey, committingGroup, request))
}

func (t *transaction) endOp(commit bool) operation {
	request := &kmsg.EndTxnRequest{
		TransactionalID: t.id, ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch, Commit: commit,
	}
	return kafkaOp[kmsg.EndTxnResponse](1, t.toOwnCoordinator(request))
}

// writeMarkersOp aborts the transaction in the partitions of one leader, as an operator does for a
// hanging transaction.
func (t *transaction) writeMarkersOp() operation {
	build := func(topics []topicPartitions) kmsg.Request {
		return &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.topic, Partitions: topics[0].partitions}},
		}}}
	}
	return kafkaOp[kmsg.WriteTxnMarkersResponseMarkerTopicPartition](1,
		firstOnly(t.toLeaders([]string{t.topic}, build)))
}

func describeTransaction(t *transaction) operation {
	return inspectedRPCOp(t.rpc().DescribeTransaction, &multiraftv1.DescribeTransactionRequest{TransactionalId: t.id},
		func(r *multiraftv1.DescribeTransactionResponse) error {
			topics := r.GetTopics()
			return require(len(topics) == 1 && len(topics[0].GetPartitions()) == t.size, "all partitions", r)
		}).withSetup(t.write).withCleanup(t.abort)
}

// commitTransactionOffsets commits as the only member of a new consumer group.
func commitTransactionOffsets(t *transaction) operation {
	commit := &multiraftv1.CommitOffsetsRequest{Group: t.id, MemberId: t.id, Offsets: t.offsetsToCommit()}
	heartbeat := &multiraftv1.ConsumerHeartbeatRequest{
		Group: t.id, MemberId: t.id, Topics: []string{t.topic}, ReleaseTimeoutMs: rebalanceTimeoutMillis,
	}
	join := inspectedRPCOp(t.rpc().ConsumerHeartbeat, heartbeat, func(r *multiraftv1.ConsumerHeartbeatResponse) error {
		heartbeat.MemberEpoch, commit.MemberEpoch = r.GetMemberEpoch(), r.GetMemberEpoch()
		return checkCount("assigned topics", len(r.GetReads()), 1)
	})

	return rpcOp(t.rpc().CommitTransactionOffsets, &multiraftv1.CommitTransactionOffsetsRequest{
		TransactionalId: t.id, Producer: t.rpcProducer(), Commit: commit,
	}).withSetup(eventually(join.do)).withCleanup(t.abort)
}
