package compaction

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// segmentBytes is the size of the newest part of a partition, which is not compacted. Kafka
	// calls that part the active segment, and multiraftd calls it the head.
	segmentBytes = 64 << 20
	// segmentAge is the topics' segment.ms setting. It is longer than a benchmark run.
	segmentAge = 30 * time.Minute

	compactPolicy = "cleanup.policy=compact"
)

// topic is a topic together with its producers.
type topic struct {
	cluster    *cluster
	name       string
	id         [16]byte
	partitions int
	keyCount   int
	admin      *kgo.Client
	producers  []*producer
}

// withTopic creates a topic with settings of the form name=value, and calls f once every partition
// has accepted a record. The topic's producers will write keys distinct keys. They write in cycles,
// and the updates parameter is the number of writes per key in one cycle.
func (c *cluster) withTopic(
	ctx context.Context, name string, partitions, keys, updates int, settings []string, f func(*topic) error,
) (err error) {
	t := &topic{cluster: c, name: name, partitions: partitions, keyCount: keys}
	t.admin, err = c.Connect()
	if err != nil {
		return err
	}
	defer t.admin.Close()

	settings = append(
		[]string{fmt.Sprint("segment.bytes=", segmentBytes), fmt.Sprint("segment.ms=", segmentAge.Milliseconds())},
		settings...)
	t.id, err = harness.CreateTopic(ctx, t.admin, name, partitions, settings...)
	if err != nil {
		return fmt.Errorf("creating topic %s: %w", name, err)
	}

	for i := range producerCount(partitions) {
		client, err := c.Connect()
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

// leader returns the broker ID of a partition's leader.
func (t *topic) leader(ctx context.Context, partition int32) (id int, err error) {
	err = harness.Retry(ctx, func() error {
		metadata, err := harness.DescribeTopic(ctx, t.admin, t.name)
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

// sendDummyRecords writes one dummy record, which readers ignore, to each partition.
func (t *topic) sendDummyRecords(ctx context.Context, timestamp time.Time) error {
	for _, p := range t.producers[:t.partitions] {
		if err := p.sendDummyRecord(ctx, timestamp); err != nil {
			return err
		}
	}
	return nil
}

// requestFullCompaction makes Kafka or multiraftd compact all records that the topic has now, in
// two steps:
//  1. It writes records with a timestamp more than segment.ms in the future. This makes Kafka close
//     the active segment, which it would never compact.
//  2. It sets a short max.compaction.lag.ms. Both systems then compact regardless of the dirty
//     ratio, and multiraftd leaves fewer of the newest records uncompacted.
func (t *topic) requestFullCompaction(ctx context.Context) error {
	if err := t.sendDummyRecords(ctx, time.Now().Add(segmentAge+time.Minute)); err != nil {
		return err
	}

	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
			Name:  "max.compaction.lag.ms",
			Op:    kmsg.IncrementalAlterConfigOpSet,
			Value: kmsg.StringPtr("1000"),
		}},
	}}

	return harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, t.admin)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}
