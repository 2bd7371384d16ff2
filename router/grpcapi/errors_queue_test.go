package grpcapi

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/multiraftd/multiraftd/actors"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// invoke calls the unary RPC that takes req, and discards the response. For a batch of
// acknowledgements, it also returns the failure of the first.
func (n *testNode) invoke(ctx context.Context, req proto.Message) error {
	if batch, ok := req.(*v1.AcknowledgeBatchRequest); ok {
		resp, err := n.queues().AcknowledgeBatch(ctx, batch)
		if err != nil || resp.GetResults()[0].GetSucceeded() {
			return err
		}

		first := resp.GetResults()[0]
		return rpcErrorf(reason.FromName(first.GetReason()), "%s", first.GetMessage()).GRPCStatus().Err()
	}
	return n.clientConn.Invoke(ctx, methodByRequestType[proto.MessageName(req)], req, &emptypb.Empty{})
}

func rpcNameOf(req proto.Message) string {
	method := strings.TrimPrefix(methodByRequestType[proto.MessageName(req)], "/multiraft.v1.")
	return strings.ReplaceAll(method, "/", ".")
}

// queueSubscribers returns a request for each RPC that can make a queue read a topic. The first two
// also create the queue.
func queueSubscribers(group, topic string) []proto.Message {
	return []proto.Message{
		&v1.CreateQueueRequest{Group: group, Topics: []string{topic}},
		&v1.SubscribeQueueRequest{Group: group, Topics: []string{topic}},
		&v1.AlterQueueRequest{Group: group, AddTopics: []string{topic}},
		&v1.ResetQueueRequest{Group: group, Topic: topic},
	}
}

// queuePartitionRequests returns a request for each RPC about one partition. Only the first is
// read-only.
func queuePartitionRequests(group string, topic uint64, partition uint32) []proto.Message {
	return []proto.Message{
		&v1.DescribeQueuePartitionRequest{Group: group, TopicId: topic, Partition: partition},
		&v1.RestoreQueuePartitionRequest{Group: group, TopicId: topic, Partition: partition},
		&v1.RetryDeadRecordsRequest{Group: group, TopicId: topic, Partition: partition},
		&v1.ClearQueueLossesRequest{Group: group, TopicId: topic, Partition: partition},
	}
}

func acceptRequest(group, receipt string) *v1.AcknowledgeRequest {
	return &v1.AcknowledgeRequest{
		Group:   group,
		Receipt: receipt,
		Action:  v1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT,
	}
}

func acceptBatchRequest(group string, receipts ...string) *v1.AcknowledgeBatchRequest {
	req := &v1.AcknowledgeBatchRequest{Group: group}
	for _, receipt := range receipts {
		req.Acknowledgements = append(req.Acknowledgements, acceptRequest("", receipt))
	}
	return req
}

// requestsToQueue returns a request for each RPC that needs an existing queue.
func requestsToQueue(group string, topic uint64) []proto.Message {
	return append(slices.Concat(queueSubscribers(group, "t")[2:], queuePartitionRequests(group, topic, 0)),
		&v1.DeleteQueueRequest{Group: group}, &v1.DescribeQueueRequest{Group: group}, &v1.ReceiveRequest{Group: group},
		&v1.RedriveDeadLettersRequest{Group: group}, acceptRequest(group, "x"), acceptBatchRequest(group, "x"))
}

func (r *rpcErrorFixture) bind(req proto.Message) (rpc string, call func() error) {
	return rpcNameOf(req), func() error { return r.invoke(r.ctx, req) }
}

func (r *rpcErrorFixture) addRequests(want reason.Reason, requests ...proto.Message) {
	for _, req := range requests {
		rpc, call := r.bind(req)
		r.addCase(rpc, want, call)
	}
}

// addQueueCases uses a separate node, because it deletes the topic.
func (r *rpcErrorFixture) addQueueCases() {
	q := newErrorFixture(r.t)
	awaitCoordinators(r.t, q.testNode)
	q.createQueue(q.ctx, "g", "t")
	receipt := q.receiveOne(q.ctx, "g").GetReceipt()

	q.addRequests(reason.UnknownQueue, requestsToQueue("none", q.topicID)...)
	q.addRequests(reason.UnknownTopic, append(queueSubscribers("g", "none"), queuePartitionRequests("g", 99, 0)...)...)
	q.addRequests(reason.UnknownPartition, append(queuePartitionRequests("g", q.topicID, 1),
		&v1.ResetQueueRequest{Group: "g", Topic: "t", Offsets: map[uint32]int64{1: 0}})...)
	q.addRequests(reason.InvalidReceipt, acceptRequest("g", "forged"), acceptBatchRequest("g", "forged"))
	q.addInvalidQueueCases()
	q.addQueueNameCases()
	q.addQueueResourceCases()
	q.addRedriveCases()

	partitionRequests := queuePartitionRequests("g", q.topicID, 0)
	for _, req := range append(slices.Concat(queueSubscribers("g", "t"), partitionRequests[1:]),
		&v1.DeleteQueueRequest{Group: "g"}, acceptRequest("g", receipt), acceptBatchRequest("g", receipt)) {
		q.addReplicaErrorCases(q.bind(req))
	}

	rpc, call := q.bind(partitionRequests[0])
	q.addReplicaErrorCases(rpc, call, reason.OutcomeUnknown)
	q.addRoutingErrorCases(q.bind(&v1.DescribeQueueRequest{Group: "none"}))

	q.addCase("QueueService.Acknowledge", reason.UnknownTopic, func() error {
		q.deleteTopicAndWait(q.ctx, q.topicID, false)
		return q.invoke(q.ctx, acceptRequest("g", receipt))
	})
	q.addRequests(reason.UnknownTopic, acceptBatchRequest("g", receipt))
	r.cases = slices.Concat(r.cases, q.cases)
}

func (r *rpcErrorFixture) addInvalidQueueCases() {
	r.createTopic(r.ctx, "plain", 1, 1)
	r.addRequests(reason.InvalidArgument, queueSubscribers("", "t")...)
	r.addRequests(reason.InvalidArgument,
		&v1.DeleteQueueRequest{},
		&v1.CreateQueueRequest{Group: "new", Topics: make([]string, 1001)},
		&v1.CreateQueueRequest{Group: "new", Settings: map[string]string{attemptsSetting: "0"}},
		&v1.AlterQueueRequest{Group: "g", Settings: deadLettersTo("plain")},
		&v1.AlterQueueRequest{Group: "g", RemoveSettings: []string{"unknown"}},
		&v1.AlterQueueRequest{Group: "g", AddTopics: []string{"t"}, RemoveTopics: []string{"t"}},
		&v1.ResetQueueRequest{Group: "g", Topic: "t", TimeMs: -2},
		&v1.RestoreQueuePartitionRequest{Group: "g", TopicId: r.topicID, Ranges: []*v1.QueueRange{{Cause: 9}}},
		&v1.RetryDeadRecordsRequest{Group: "g", TopicId: r.topicID, Offset: proto.Int64(-1)},
		&v1.ReceiveRequest{Group: "g", MaxRecords: 1001},
		&v1.AcknowledgeRequest{Group: "g"},
		acceptBatchRequest("g"),
		acceptBatchRequest("g", make([]string, 1001)...))
}

func (r *rpcErrorFixture) addRedriveCases() {
	redriveOf := func(queue, deadLetters string) proto.Message {
		r.createQueue(r.ctx, queue, "t")
		must(r.t, r.invoke(r.ctx, &v1.AlterQueueRequest{Group: queue, Settings: deadLettersTo(deadLetters)}))
		return &v1.RedriveDeadLettersRequest{Group: queue}
	}

	r.addRequests(reason.InvalidArgument, &v1.RedriveDeadLettersRequest{Group: "g"})
	r.addRequests(reason.UnknownTopic, redriveOf("without-topic", "none"))

	req := redriveOf("with-letter", "letters")
	id := r.createTopic(r.ctx, "letters", 1, 1)
	r.addCase(rpcNameOf(req), reason.NoLeader, func() error {
		r.interceptingCore.frozenTable.Store(dispatch.NewTable(r.core.Table().Meta))
		defer r.interceptingCore.frozenTable.Store(nil)
		return r.invoke(r.ctx, &v1.RedriveDeadLettersRequest{Group: "none"})
	})
	r.addCase(rpcNameOf(req), reason.DiskFull, func() error {
		letter := &v1.Record{Value: []byte("job")}
		for _, h := range [][2]string{{"topic", "t"}, {"partition", "0"}, {"group", "with-letter"}} {
			letter.Headers = append(letter.Headers, &v1.Header{Key: "__dlq.errors." + h[0], Value: []byte(h[1])})
		}
		must(r.t, r.invoke(r.ctx, &v1.AppendOnceRequest{Item: &v1.AppendItem{
			TopicId: id, Content: &v1.AppendItem_Records{Records: &v1.RecordList{Records: []*v1.Record{letter}}},
		}}))

		r.diskSpace.Set(actors.DiskSpaceLow)
		defer r.diskSpace.Set(actors.DiskSpaceEnough)
		return r.invoke(r.ctx, &v1.RedriveDeadLettersRequest{Group: "with-letter", Force: true})
	})
}

// addQueueNameCases checks that a name is either a queue or a consumer group. Settings alone do not
// claim it.
func (r *rpcErrorFixture) addQueueNameCases() {
	offsets := []*v1.OffsetToCommit{offsetToCommit(r.topicID, 0, 0)}
	commit := &v1.CommitOffsetsRequest{Group: "consumers", Offsets: offsets}
	configure := &v1.AlterQueueRequest{Group: "consumers", Create: true, Settings: deadLettersTo("later")}
	for _, req := range []proto.Message{commit, configure, commit} {
		must(r.t, r.invoke(r.ctx, req))
	}

	r.addRequests(reason.QueueExists, queueSubscribers("consumers", "t")...)
	r.addRequests(reason.QueueExists,
		&v1.CreateQueueRequest{Group: "g", Topics: []string{"t"}, Settings: map[string]string{attemptsSetting: "9"}},
		&v1.CommitOffsetsRequest{Group: "g", Offsets: offsets},
		&v1.ConsumerHeartbeatRequest{Group: "g", MemberId: "m", Topics: []string{"t"}, ReleaseTimeoutMs: 1000},
		copyOffsetRequest(r.topicID, 0, 0))
}

// addQueueResourceCases adds the cases for a full disk, an exceeded quota and stale metadata.
func (r *rpcErrorFixture) addQueueResourceCases() {
	for _, req := range queuePartitionRequests("g", r.topicID, 0)[1:3] {
		r.addCase(rpcNameOf(req), reason.DiskFull, func() error {
			r.diskSpace.Set(actors.DiskSpaceCritical)
			defer r.diskSpace.Set(actors.DiskSpaceEnough)
			return r.invoke(r.ctx, req)
		})
	}

	r.addCase("QueueService.Receive", reason.QuotaExceeded, func() error {
		r.setDefaultQuota(r.ctx, &v1.UserQuota{ReadBytes: 1})
		defer r.setDefaultQuota(r.ctx, &v1.UserQuota{})

		r.direct().Quotas().Count(access.ContextWithCaller(r.ctx, access.Caller{}), access.Reads, 3600)
		return r.invoke(r.ctx, &v1.ReceiveRequest{Group: "g"})
	})

	r.addCase("QueueService.Receive", reason.NoLeader, func() error {
		r.interceptingCore.frozenTable.Store(dispatch.NewTable(r.core.Table().Meta))
		defer r.interceptingCore.frozenTable.Store(nil)
		return r.invoke(r.ctx, &v1.ReceiveRequest{Group: "none"})
	})
}
