package broker

import (
	"context"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// publisherContextKey marks the appends of this node's consumergroups.Publisher.
type publisherContextKey struct{}

// checkOffsetsTopicWriter rejects a client's append to the offsets topic. It must also run before an
// item is forwarded, because the leader takes a forwarded append for another node's own. A client can
// claim that its call was forwarded, so that needs the permission to turn the topic off.
func (s *batchValidator) checkOffsetsTopicWriter(ctx context.Context, it *multiraftv1.AppendItem) error {
	t, _ := s.backend.Table().Meta.Topic(it.GetTopicId())
	if !t.GetIsOffsetsTopic() || ctx.Value(publisherContextKey{}) != nil {
		return nil
	}

	isForwarded := request.OriginFromContext(ctx).ForwardedHops > 0
	if isForwarded && s.cfg.Authorizer.Allows(ctx, acl.AlterConfigs, acl.ClusterResource) {
		return nil
	}
	return request.ClientError(s.backend, metadata.CheckNotOffsetsTopic(t, "append to"))
}

// offsetsLog implements [consumergroups.OffsetsLog] with the append path and the fetch path.
type offsetsLog struct {
	appender  *Appender
	reader    *Reader
	topicID   uint64
	partition uint32
}

func (l offsetsLog) Append(ctx context.Context, expectedOffset int64, batch []byte) error {
	calls := l.appender.deps.CallTracker
	ctx, endCall, err := request.BeginCall(context.WithValue(ctx, publisherContextKey{}, true), calls)
	if err != nil {
		return err
	}
	defer endCall()

	item := &multiraftv1.AppendItem{
		TopicId: l.topicID, Partition: l.partition, ExpectedOffset: &expectedOffset,
		Content: &multiraftv1.AppendItem_Batch{Batch: batch},
	}
	_, err = l.appender.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: item})
	return err
}

func (l offsetsLog) Read(ctx context.Context, visit func(batch []byte) error) (end int64, err error) {
	calls := l.reader.deps.CallTracker
	if err := calls.BeginCall(); err != nil {
		return 0, err
	}
	defer calls.EndCall()

	// A long partition may take any time, as long as its responses keep coming.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(offsetsReadStallMax, cancel)
	defer stalled.Stop()

	sink := callbackSink{l.reader.deps.Config.RemoteReader, func(resp *multiraftv1.ReadResponse) error {
		stalled.Reset(offsetsReadStallMax)
		end = max(end, resp.GetNextOffset())
		for _, batch := range resp.GetBatches() {
			if err := visit(batch); err != nil {
				return err
			}
		}
		return nil
	}}

	err = l.reader.Read(ctx, &multiraftv1.ReadRequest{
		TopicId:   l.topicID,
		Partition: l.partition,
		From:      &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START},
		TakesGaps: true,
	}, sink)
	return end, err
}

// offsetsReadStallMax is the longest wait for the next response of a read of the offsets topic.
const offsetsReadStallMax = 30 * time.Second

// callbackSink is the ReadSink of a read within the node. It buffers nothing, so it reserves nothing.
type callbackSink struct {
	remote request.RemoteReader
	visit  func(*multiraftv1.ReadResponse) error
}

func (callbackSink) Reserve(context.Context, int64) error { return nil }
func (callbackSink) Give(int64)                           {}
func (callbackSink) Flush() error                         { return nil }

func (s callbackSink) Send(resp *multiraftv1.ReadResponse, batchMemory *outgoing.Memory, _ int64) error {
	defer batchMemory.Release()
	return s.visit(resp)
}

func (s callbackSink) Relay(
	ctx context.Context, n raftcore.NodeID, o request.Origin, req *multiraftv1.ReadRequest,
) error {
	return s.remote.Read(ctx, n, o, req, s.visit)
}
