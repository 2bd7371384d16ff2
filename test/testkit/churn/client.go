package churn

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const requestTimeoutMillis = 30_000

// Client sends the requests of one application after another.
type Client struct{ *kgo.Client }

// IsRefusal reports whether err is a broker's response, and not a failure to get one.
func IsRefusal(err error) bool { return errors.As(err, new(*kerr.Error)) }

// Name returns a name that looks generated, and depends only on its arguments.
func Name(prefix string, i int) string {
	return fmt.Sprintf("%s-%08x-%027d", prefix, crc32.ChecksumIEEE(fmt.Append(nil, i)), i)
}

// Topic is an existing topic.
type Topic struct {
	Name    string
	ID      [16]byte
	Leaders []int32 // by partition
}

// CreateTopic creates a topic with the cluster's default replication factor.
func (c Client) CreateTopic(ctx context.Context, name string, partitions int) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = requestTimeoutMillis
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: -1}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// DescribeTopic returns the ID and the current leaders of a topic.
func (c Client) DescribeTopic(ctx context.Context, name string) (Topic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return Topic{}, err
	}

	found := resp.Topics[0]
	t := Topic{name, found.TopicID, make([]int32, len(found.Partitions))}
	err = kerr.ErrorForCode(found.ErrorCode)
	for _, p := range found.Partitions {
		t.Leaders[p.Partition] = p.Leader
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return t, err
}

// DeleteTopic deletes a topic, which can then be undeleted.
func (c Client) DeleteTopic(ctx context.Context, name string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.TopicNames = requestTimeoutMillis, []string{name}
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}
