package appender

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Appender appends single records to one topic. It is safe for concurrent use.
type Appender struct {
	topicID uint64
	conns   []*grpc.ClientConn
}

// Open connects to the client addresses of the nodes, and looks up the topic on the first one.
func Open(ctx context.Context, addrs []string, topic string) (*Appender, error) {
	a := new(Appender)
	for _, addr := range addrs {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, errors.Join(err, a.Close())
		}
		a.conns = append(a.conns, conn)
	}

	req := &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: topic}}
	described, err := multiraftv1.NewLogServiceClient(a.conns[0]).Describe(ctx, req)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("describing topic %s: %w", topic, err), a.Close())
	}

	a.topicID = described.GetTopicId()
	return a, nil
}

// Append stores one record in its own batch. It tries the nodes in order until it finds the leader.
func (a *Appender) Append(ctx context.Context, partition int, value []byte) error {
	records := []recordbatch.Record{{Value: value, TimestampMillis: time.Now().UnixMilli()}}
	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		return err
	}

	req := &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{
		TopicId: a.topicID, Partition: uint32(partition), Content: &multiraftv1.AppendItem_Batch{Batch: batch},
	}}
	for i := 0; ; i++ {
		_, err := multiraftv1.NewLogServiceClient(a.conns[i%len(a.conns)]).AppendOnce(ctx, req)
		if !isFromNonLeader(err) {
			return err
		}
	}
}

func isFromNonLeader(err error) bool {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.GetReason() == "NOT_LEADER" || info.GetReason() == "NO_LEADER"
		}
	}
	return false
}

// Close closes the connections.
func (a *Appender) Close() error {
	var errs []error
	for _, conn := range a.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}
