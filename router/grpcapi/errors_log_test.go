package grpcapi

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (r *rpcErrorFixture) addAppendCases() {
	call := func(it *multiraftv1.AppendItem) func() error {
		return func() error { return r.appendViaBothRPCs(it) }
	}
	good := newAppendItem(0, r.topicID, 0, encodeBatch(r.t, recordbatch.None, "v"))
	r.addReplicaErrorCases("LogService.AppendOnce", call(good))
	r.addCase("LogService.AppendOnce", reason.DiskFull, r.withFullDisk(call(good)))

	from := func(epoch int16, seq int32) *multiraftv1.AppendItem {
		return newAppendItem(0, r.topicID, 0,
			encodeBatch(r.t, recordbatch.Producer{ID: 7, Epoch: epoch, Sequence: seq}, "v"))
	}
	corrupt := bytes.Clone(good.GetBatch())
	corrupt[len(corrupt)-1] ^= 1

	big := encodeBatch(r.t, recordbatch.None, strings.Repeat("x", testRecordBytesMax+1))
	long := encodeBatch(r.t, recordbatch.None, slices.Repeat([]string{strings.Repeat("x", testRecordBytesMax)}, 5)...)
	r.addCase("LogService.Append", reason.InvalidArgument, func() error {
		rpc, err := r.logClient.Append(r.ctx)
		if err := errors.Join(err, rpc.Send(&multiraftv1.AppendRequest{
			Items: make([]*multiraftv1.AppendItem, pendingItemsPerStreamMax+1),
		})); err != nil {
			return err
		}
		_, err = rpc.Recv()
		return err
	})

	r.addCase("LogService.Append", reason.Overloaded, func() error {
		o := r.services.broker.ResponseBuffer
		full := o.NewReservation(r.ctx, "127.0.0.1", false)
		must(r.t, full.Take(r.ctx, hostBufferBytesMax))
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer full.Close()

		for range flow.BufferWaitersMax {
			waiting.Go(func() { _ = o.NewReservation(r.ctx, "127.0.0.1", false).AwaitSpace(r.ctx, 1) })
		}

		testkit.Eventually(r.t, "the limit of waiting calls is reached", func() bool {
			return o.Usage().WaitingCallCount == flow.BufferWaitersMax
		})
		rpc, err := r.logClient.Append(r.ctx)
		if err == nil {
			_, err = rpc.Recv()
		}
		return err
	})

	r.addCase("LogService.AppendOnce", reason.UnknownProducer, call(from(1, 3)))
	r.addCase("LogService.AppendOnce", reason.SequenceGap, func() error {
		return errors.Join(r.appendOnce(from(1, 0)), r.appendViaBothRPCs(from(1, 5)))
	})
	r.addCase("LogService.AppendOnce", reason.ProducerFenced, call(from(0, 0)))
	r.addCase("LogService.AppendOnce", reason.RecordTooLarge, call(newAppendItem(0, r.topicID, 0, big)))
	r.addCase("LogService.AppendOnce", reason.BatchTooLarge, call(newAppendItem(0, r.topicID, 0, long)))
	r.addCase("LogService.AppendOnce", reason.BatchTooLarge, r.withReplicaError(actors.ErrPayloadTooLarge, call(good)))
	r.addCase("LogService.AppendOnce", reason.InvalidBatch, call(newAppendItem(0, r.topicID, 0, good.GetBatch()[:50])))
	r.addCase("LogService.AppendOnce", reason.CorruptBatch, call(newAppendItem(0, r.topicID, 0, corrupt)))
	r.addCase("LogService.AppendOnce", reason.UnknownTopic, call(newAppendItem(0, 99, 0, good.GetBatch())))
	r.addCase("LogService.AppendOnce", reason.UnknownPartition, call(newAppendItem(0, r.topicID, 1, good.GetBatch())))
	r.addCase("LogService.AppendOnce", reason.InvalidArgument, call(&multiraftv1.AppendItem{TopicId: r.topicID}))
	r.addCase("LogService.AppendOnce", reason.InvalidArgument, call(&multiraftv1.AppendItem{TopicId: r.topicID,
		Content: &multiraftv1.AppendItem_Records{Records: &multiraftv1.RecordList{}}}))
}

func (r *rpcErrorFixture) appendOnce(it *multiraftv1.AppendItem) error {
	_, err := r.logClient.AppendOnce(r.ctx, &multiraftv1.AppendOnceRequest{Item: it})
	return err
}

// appendViaBothRPCs sends an item with AppendOnce and with Append, and checks that both fail
// with the same error.
func (r *rpcErrorFixture) appendViaBothRPCs(it *multiraftv1.AppendItem) error {
	err := r.appendOnce(it)
	rpc, streamErr := r.logClient.Append(r.ctx)
	must(r.t, streamErr)
	sendItems(r.t, rpc, proto.CloneOf(it))

	got := rpcErrorFromAppendError(recvAppendResults(r.t, rpc)[0].GetError())
	must(r.t, rpc.CloseSend())
	readAllAppendResults(r.t, rpc)
	if one := rpcErrorFromStatus(err); got.reason != one.reason || got.code != one.code || got.message != one.message {
		r.t.Errorf("Append failed with %v and AppendOnce with %v, want the same error", got, one)
	}
	return err
}

func (r *rpcErrorFixture) addReadCases() {
	read := func(req *multiraftv1.ReadRequest) func() error {
		return func() error {
			rpc, err := r.logClient.Read(r.ctx, req)
			if err == nil {
				_, _, err = readAllRecords(r.t, rpc)
			}
			return err
		}
	}

	whole := readRequestFromStart(r.topicID, 0)
	r.addReplicaErrorCases("LogService.Read", read(whole), reason.OutcomeUnknown, reason.Overloaded)
	r.addCase("LogService.Read", reason.NoLeader, r.withReplicaError(actors.ErrReadTimeout, read(whole)))
	r.addCase("LogService.Read", reason.Overloaded, r.withReadLimitReached(read(whole)))
	r.addCase("LogService.Read", reason.UnknownTopic, read(readRequestFromStart(99, 0)))
	r.addCase("LogService.Read", reason.UnknownPartition, read(readRequestFromStart(r.topicID, 1)))
	r.addCase("LogService.Read", reason.OffsetOutOfRange, read(readRequestFromOffset(r.topicID, 1000)))

	three := int64(3)
	follow := readRequestFromOffset(r.topicID, 0)
	follow.Follow = true
	follow.ToOffset = &three

	for _, bad := range []*multiraftv1.ReadRequest{
		{TopicId: r.topicID}, readRequestFromOffset(r.topicID, -1), follow,
		{TopicId: r.topicID, From: &multiraftv1.ReadRequest_Position{}},
	} {
		r.addCase("LogService.Read", reason.InvalidArgument, read(bad))
	}

	describe := func(req *multiraftv1.DescribeRequest) func() error {
		return func() error {
			_, err := r.logClient.Describe(r.ctx, req)
			return err
		}
	}

	byName := func(name string, ps ...uint32) *multiraftv1.DescribeRequest {
		return &multiraftv1.DescribeRequest{
			Topic:        &multiraftv1.DescribeRequest_Name{Name: name},
			Linearizable: true,
			Partitions:   ps,
		}
	}

	for _, err := range []error{actors.ErrReadTimeout, actors.ErrStopped, &actors.NotLeaderError{Leader: 9}} {
		r.addCase("LogService.Describe", reason.NoLeader, r.withReplicaError(err, describe(byName("t"))))
	}

	r.addCase("LogService.Describe", reason.Overloaded, r.withReadLimitReached(describe(byName("t"))))
	r.addCase("LogService.Describe", reason.UnknownTopic, describe(byName("u")))
	r.addCase("LogService.Describe", reason.UnknownTopic, describe(&multiraftv1.DescribeRequest{
		Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: 99},
	}))
	r.addCase("LogService.Describe", reason.UnknownPartition, describe(byName("t", 0, 4)))
	r.addCase("LogService.Describe", reason.InvalidArgument, describe(&multiraftv1.DescribeRequest{}))
}
