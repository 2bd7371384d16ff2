package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Mirrors holds the calls with which `mrctl mirror` copies topics from another cluster. The methods
// correspond to the RPCs of MirrorService.
type Mirrors struct{ rpc *rpcClient }

// Mirrors returns the calls for mirrored topics.
func (c *Client) Mirrors() Mirrors { return Mirrors{&c.rpcClient} }

// List returns the mirrored topics, with their lag, errors and consumer groups.
func (m Mirrors) List(ctx context.Context) (*multiraftv1.ListMirrorsResponse, error) {
	return callRPC(ctx, m.rpc, "list mirrors", multiraftv1.MirrorServiceClient.ListMirrors,
		&multiraftv1.ListMirrorsRequest{})
}

// CreateTopic creates a topic that follows source.
func (m Mirrors) CreateTopic(ctx context.Context, t NewTopic, source *multiraftv1.MirrorSource) error {
	requestID := NewRequestID()
	req := t.toCreateRequest(requestID[:])
	req.Mirror = source

	request := unaryRequest{operationName: "create topic " + t.Name, attemptTimeout: createTopicTimeout}
	_, err := callRPCWith(ctx, m.rpc, request, multiraftv1.AdminServiceClient.CreateTopic, req)
	return err
}

// StartWith makes an existing topic follow a source. It can also record and resolve faults.
func (m Mirrors) StartWith(ctx context.Context, req *multiraftv1.StartMirrorRequest) error {
	_, err := callRPC(ctx, m.rpc, "start mirror", multiraftv1.MirrorServiceClient.StartMirror, req)
	return err
}

// CopySettings gives a following topic settings of its source. It leaves compaction as it is if
// compacting is nil and the cleanup policy does not change.
func (m Mirrors) CopySettings(ctx context.Context, topicID uint64, settings map[string]string, compacting *bool) error {
	req := &multiraftv1.AlterTopicRequest{
		Topic:      &multiraftv1.AlterTopicRequest_TopicId{TopicId: topicID},
		Settings:   settingsToProto(settings),
		Compacting: compacting,
		FromSource: true,
	}

	request := unaryRequest{operationName: "copy settings", attemptTimeout: createTopicTimeout}
	_, err := callRPCWith(ctx, m.rpc, request, multiraftv1.AdminServiceClient.AlterTopic, req)
	return err
}

// AddPartitions gives a following topic the partition count of its source.
func (m Mirrors) AddPartitions(ctx context.Context, topicID uint64, count uint32) error {
	req := &multiraftv1.AddPartitionsRequest{
		Topic:      &multiraftv1.AddPartitionsRequest_TopicId{TopicId: topicID},
		Partitions: count,
		FromSource: true,
	}

	request := unaryRequest{operationName: "add partitions", attemptTimeout: createTopicTimeout}
	_, err := callRPCWith(ctx, m.rpc, request, multiraftv1.AdminServiceClient.AddPartitions, req)
	return err
}

// DescribeOffsets is like [Client.DescribeConsumerGroup], but does not measure the lag.
func (m Mirrors) DescribeOffsets(
	ctx context.Context, group string,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	return callRPC(ctx, m.rpc, "describe consumer group "+group,
		multiraftv1.ConsumerServiceClient.DescribeConsumerGroup,
		&multiraftv1.DescribeConsumerGroupRequest{Group: group, SkipLag: true})
}

// Promote makes following topics writable.
func (m Mirrors) Promote(ctx context.Context, req *multiraftv1.PromoteMirrorsRequest) error {
	_, err := callRPC(ctx, m.rpc, "promote mirrors", multiraftv1.MirrorServiceClient.PromoteMirrors, req)
	return err
}

// RecordFault stores that a partition differs from its source.
func (m Mirrors) RecordFault(ctx context.Context, topicID uint64, fault *multiraftv1.MirrorFault) error {
	_, err := callRPC(ctx, m.rpc, "record mirror fault", multiraftv1.MirrorServiceClient.RecordMirrorFault,
		&multiraftv1.RecordMirrorFaultRequest{TopicId: topicID, Fault: fault})
	return err
}

// AdvanceLogStart deletes the records before offset in a partition of a following topic.
func (m Mirrors) AdvanceLogStart(ctx context.Context, topicID uint64, partition uint32, offset int64) error {
	_, err := callRPC(ctx, m.rpc, "advance log start", multiraftv1.MirrorServiceClient.AdvanceLogStart,
		&multiraftv1.AdvanceLogStartRequest{TopicId: topicID, Partition: partition, Offset: offset})
	return err
}

// CopyOffsets stores offsets that a consumer group committed at the source. It reports whether the
// consumer group has members or its own offsets in this cluster.
func (m Mirrors) CopyOffsets(
	ctx context.Context, group string, offsets []*multiraftv1.OffsetToCommit,
) (hasMoved bool, err error) {
	resp, err := callRPC(ctx, m.rpc, "copy offsets", multiraftv1.MirrorServiceClient.CopyOffsets,
		&multiraftv1.CopyOffsetsRequest{Group: group, Offsets: offsets})
	return resp.GetMoved(), err
}

// Report sends a copier's lag and errors.
func (m Mirrors) Report(ctx context.Context, req *multiraftv1.ReportMirrorsRequest) error {
	_, err := callRPC(ctx, m.rpc, "report mirrors", multiraftv1.MirrorServiceClient.ReportMirrors, req)
	return err
}
