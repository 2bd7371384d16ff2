package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Restores holds the calls with which package backup restores topics. They require the alter permission
// on the topic.
type Restores struct{ rpc *rpcClient }

// Restores returns the calls for restored topics.
func (c *Client) Restores() Restores { return Restores{&c.rpcClient} }

// ListTopics returns the metadata leader's topics and the cluster version. It requires no permission.
func (r Restores) ListTopics(ctx context.Context) (*multiraftv1.ListTopicsResponse, error) {
	return callRPC(ctx, r.rpc, "list topics", multiraftv1.AdminServiceClient.ListTopics,
		&multiraftv1.ListTopicsRequest{RequireLeader: true})
}

// CheckTopic returns the error with which [Client.CreateTopicOf] would reject t, or else the size of the largest
// batch for which the nodes have memory. It requires the same permissions as that call.
//
// Call it only after [Restores.ListTopics] has returned cluster version 12 or later, because a node of release
// 0.6.0 would create the topic.
func (r Restores) CheckTopic(ctx context.Context, t NewTopic) (batchBytesMax int, err error) {
	req := t.toCreateRequest(make([]byte, RequestIDBytes))
	req.ValidateOnly = true
	resp, err := callRPC(ctx, r.rpc, "create topic "+t.Name, multiraftv1.AdminServiceClient.CreateTopic, req)
	return int(resp.GetBatchBytesMax()), err
}

// SetState reports the progress of the restore that created a topic with NewTopic.Restore.
func (r Restores) SetState(ctx context.Context, topicID uint64, state multiraftv1.RestoreState) error {
	_, err := callRPC(ctx, r.rpc, "set restore state", multiraftv1.AdminServiceClient.AlterTopic,
		&multiraftv1.AlterTopicRequest{
			Topic:        &multiraftv1.AlterTopicRequest_TopicId{TopicId: topicID},
			RestoreState: state,
		})
	return err
}

// TrailingGap is a range of offsets without records at the end of a partition.
type TrailingGap struct {
	TopicID   uint64
	Partition uint32
	From, To  int64
	// AppendTime is as for [Producer.AppendBatchWithTime].
	AppendTime time.Time
}

// Skip advances a partition's high watermark from g.From to g.To. It succeeds if the partition already
// ends at g.To, and returns [OffsetInUse] if the partition ends at any other offset.
func (r Restores) Skip(ctx context.Context, g TrailingGap) error {
	item := &multiraftv1.AppendItem{
		TopicId:        g.TopicID,
		Partition:      g.Partition,
		Content:        &multiraftv1.AppendItem_SkipTo{SkipTo: g.To},
		KeepOffsets:    true,
		ExpectedOffset: &g.From,
		AppendTimeMs:   unixMillisOrZero(g.AppendTime),
	}

	return r.rpc.callWithRetries(ctx, unaryRequest{
		operationName:  fmt.Sprintf("skip to offset %d", g.To),
		attemptTimeout: appendTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			_, e := callAppendOnceRPC(ctx, multiraftv1.NewLogServiceClient(conn), item)
			if e == nil || errors.Is(e, OffsetInUse) && e.Metadata["high_watermark"] == strconv.FormatInt(g.To, 10) {
				return nil
			}
			return e
		},
	})
}

func unixMillisOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
