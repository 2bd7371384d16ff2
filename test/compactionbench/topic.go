package main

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
	retryTimeout         = 3 * time.Minute // Java can take a minute to start on a busy machine
	retryDelay           = 100 * time.Millisecond
	requestTimeoutMillis = 30_000

	// segmentBytes is the size of Kafka's active segment and of multiraftd's head. Neither is
	// compacted.
	segmentBytes = 64 << 20
	// segmentAge is the topics' segment.ms. It is longer than a run.
	segmentAge = 30 * time.Minute

	compactPolicy = "cleanup.policy=compact"
)

// topic is a topic together with its producers.
type topic struct {
	cluster    *cluster
	name       string
	id         [16]byte
	partitions int
	keys       int
	admin      *kgo.Client
	producers  []*producer
}

// withTopic creates a topic with settings of the form name=value, and calls f once every partition
// has accepted a record. The producers write each of keys keys updates times, and then start again.
func (c *cluster) withTopic(ctx context.Context, name string, partitions, keys, updates int, settings []string, f func(*topic) error) (err error) {
	t := &topic{cluster: c, name: name, partitions: partitions, keys: keys}
	if t.admin, err = c.connect(); err != nil {
		return err
	}
	defer t.admin.Close()
	if err := t.create(ctx, settings); err != nil {
		return fmt.Errorf("creating topic %s: %w", name, err)
	}
	for i := range producerCount(partitions) {
		client, err := c.connect()
		if err != nil {
			return err
		}
		defer client.Close()
		p := newProducer(t, client, i, updates)
		if err := p.start(ctx); err != nil {
			return fmt.Errorf("starting a producer for topic %s: %w", name, err)
		}
		t.producers = append(t.producers, p)
	}
	return f(t)
}

func (c *cluster) connect() (*kgo.Client, error) { return kgo.NewClient(kgo.SeedBrokers(c.brokers...)) }

// retry calls f until it succeeds, returns a Kafka error that is not retriable, or has failed for
// retryTimeout.
func retry(ctx context.Context, f func() error) error {
	for start := time.Now(); ; {
		err := f()
		kafkaErr, isKafkaErr := errors.AsType[*kerr.Error](err)
		if err == nil || isKafkaErr && !kafkaErr.Retriable || time.Since(start) > retryTimeout || sleep(ctx, retryDelay) != nil {
			return err
		}
	}
}

func (t *topic) create(ctx context.Context, settings []string) error {
	spec := kmsg.NewCreateTopicsRequestTopic()
	spec.Topic, spec.NumPartitions, spec.ReplicationFactor = t.name, int32(t.partitions), serverCount
	for _, s := range append([]string{fmt.Sprint("segment.bytes=", segmentBytes), fmt.Sprint("segment.ms=", segmentAge.Milliseconds())}, settings...) {
		name, value, _ := strings.Cut(s, "=")
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = requestTimeoutMillis, append(req.Topics, spec)
	err := retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, t.admin)
		if err != nil {
			return err
		}
		switch code := resp.Topics[0].ErrorCode; code {
		case kerr.TopicAlreadyExists.Code: // an earlier attempt succeeded
			return nil
		case kerr.InvalidReplicationFactor.Code:
			return errors.New("fewer than three brokers have registered")
		default:
			return kerr.ErrorForCode(code)
		}
	})
	if err != nil {
		return err
	}
	return retry(ctx, func() error {
		metadata, err := t.describe(ctx)
		t.id = metadata.TopicID
		return err
	})
}

func (t *topic) describe(ctx context.Context) (kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &t.name}}
	resp, err := req.RequestWith(ctx, t.admin)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// leader returns the broker ID of a partition's leader.
func (t *topic) leader(ctx context.Context, partition int32) (id int, err error) {
	err = retry(ctx, func() error {
		metadata, err := t.describe(ctx)
		if err != nil {
			return err
		}
		for _, p := range metadata.Partitions {
			if p.Partition == partition && p.Leader >= 0 {
				id = int(p.Leader)
				return nil
			}
		}
		return kerr.LeaderNotAvailable
	})
	return id, err
}

// sendMarkers writes one record that readers ignore to each partition.
func (t *topic) sendMarkers(ctx context.Context, timestamp time.Time) error {
	for _, p := range t.producers[:t.partitions] {
		if err := p.sendMarker(ctx, timestamp); err != nil {
			return err
		}
	}
	return nil
}

// requestFullCleaning makes both systems compact all records that the topic has now. Kafka never
// compacts the active segment, and closes it when a record's timestamp is more than segment.ms
// after the segment's first. A short max.compaction.lag.ms then overrides the dirty ratio in both
// systems, and shrinks multiraftd's head.
func (t *topic) requestFullCleaning(ctx context.Context) error {
	if err := t.sendMarkers(ctx, time.Now().Add(segmentAge+time.Minute)); err != nil {
		return err
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "max.compaction.lag.ms", Op: kmsg.IncrementalAlterConfigOpSet, Value: kmsg.StringPtr("1000")}}}}
	return retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, t.admin)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}
