package harness

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	retryTimeout = 3 * time.Minute // Java can take a minute to start on a busy machine
	retryDelay   = 100 * time.Millisecond

	// RequestTimeoutMillis is the timeout field of the benchmarks' requests.
	RequestTimeoutMillis = 30_000
)

// Retry calls f until it succeeds, returns a Kafka error that is not retriable, or has failed for
// retryTimeout.
func Retry(ctx context.Context, f func() error) error {
	for start := time.Now(); ; {
		err := f()
		kafkaErr, isKafkaErr := errors.AsType[*kerr.Error](err)
		if err == nil || isKafkaErr && !kafkaErr.Retriable || time.Since(start) > retryTimeout ||
			Sleep(ctx, retryDelay) != nil {
			return err
		}
	}
}

// Sleep waits for d, or until ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}

	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// CreateTopic creates a topic with settings of the form name=value, and returns its ID.
func CreateTopic(
	ctx context.Context, client *kgo.Client, topic string, partitions int, settings ...string,
) (id [16]byte, err error) {
	return CreateTopicWithReplicas(ctx, client, topic, partitions, ServerCount, settings...)
}

// CreateTopicWithReplicas is like CreateTopic with another replication factor.
func CreateTopicWithReplicas(
	ctx context.Context, client *kgo.Client, topic string, partitions, replicas int, settings ...string,
) (id [16]byte, err error) {
	spec := kmsg.NewCreateTopicsRequestTopic()
	spec.Topic = topic
	spec.NumPartitions = int32(partitions)
	spec.ReplicationFactor = int16(replicas)
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = RequestTimeoutMillis
	req.Topics = append(req.Topics, spec)
	err = Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}

		switch code := resp.Topics[0].ErrorCode; code {
		case kerr.TopicAlreadyExists.Code: // an earlier attempt succeeded
			return nil
		case kerr.InvalidReplicationFactor.Code:
			return fmt.Errorf("fewer than %d brokers have registered", replicas)
		default:
			return kerr.ErrorForCode(code)
		}
	})
	if err != nil {
		return id, err
	}

	err = Retry(ctx, func() error {
		metadata, err := DescribeTopic(ctx, client, topic)
		id = metadata.TopicID
		return err
	})
	return id, err
}

// DescribeTopic returns the metadata of a topic.
func DescribeTopic(ctx context.Context, client *kgo.Client, topic string) (kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}
