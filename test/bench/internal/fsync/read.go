package fsync

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// readAll reads all partitions up to the end offsets that they have when it starts. It returns
// the throughput, where one MB is 10^6 bytes of record values.
func readAll(ctx context.Context, addrs []string) (mbPerS float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return 0, err
	}
	defer cl.Close()

	total, err := sumEndOffsets(ctx, cl)
	if err != nil {
		return 0, err
	}

	begun := time.Now()
	bytes := 0
	records := int64(0)
	for records < total {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("after %d of %d records: %w", records, total, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			records++
			bytes += len(r.Value)
		})
	}

	return float64(bytes) / 1e6 / time.Since(begun).Seconds(), nil
}

// sumEndOffsets returns the sum of the partitions' end offsets. That is the number of records,
// because all partitions start at 0.
func sumEndOffsets(ctx context.Context, cl *kgo.Client) (total int64, err error) {
	described, err := harness.DescribeTopic(ctx, cl, topic)
	if err != nil {
		return 0, err
	}

	list := kmsg.NewListOffsetsRequestTopic()
	list.Topic = topic
	for _, p := range described.Partitions {
		one := kmsg.NewListOffsetsRequestTopicPartition()
		// -1 requests the end offset
		one.Partition = p.Partition
		one.Timestamp = -1
		list.Partitions = append(list.Partitions, one)
	}

	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.Topics = append(req.Topics, list)
	for _, shard := range cl.RequestSharded(ctx, req) { // one request per leader
		if shard.Err != nil {
			return 0, shard.Err
		}
		for _, p := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			total += p.Offset
		}
	}

	return total, nil
}
