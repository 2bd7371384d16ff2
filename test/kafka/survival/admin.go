package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	partitions         = 3
	adminTimeoutMillis = 60_000
)

var allPartitions = []int32{0, 1, 2}

// offsets holds one offset for each partition of a topic.
type offsets [partitions]int64

// admin sends the same Kafka admin requests to both systems.
type admin struct{ *kgo.Client }

// newClient returns a client for the test's own requests, which reacts quickly to changes.
func newClient(addrs []string, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options,
		kgo.SeedBrokers(addrs...),
		kgo.MetadataMinAge(pollInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return pollInterval }),
		kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // Some clients need plugins for Snappy.
		kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

type partitionState = kmsg.MetadataResponseTopicPartition

// checkPartitions calls check for all partitions in the metadata of one node. The given topics must
// exist.
func (a admin) checkPartitions(
	ctx context.Context, node int, topics []string, check func(topic string, p partitionState) error,
) error {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a.SeedBrokers()[node-1])
	if err != nil {
		return err
	}

	found := 0
	for _, topic := range resp.Topics {
		if slices.Contains(topics, *topic.Topic) {
			found += len(topic.Partitions)
		}
		for _, p := range topic.Partitions {
			if err := check(*topic.Topic, p); err != nil {
				return fmt.Errorf("%s/%d on node %d: %w", *topic.Topic, p.Partition, node, err)
			}
		}
	}
	return require(found == len(topics)*partitions, "node %d lists only %d partitions", node, found)
}

func (a admin) checkBrokers(ctx context.Context) error {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a)
	if err != nil {
		return err
	}
	return require(len(resp.Brokers) == nodeCount, "%d brokers are listed", len(resp.Brokers))
}

func (a admin) createTopics(ctx context.Context, topics []string) error {
	req := kmsg.CreateTopicsRequest{TimeoutMillis: adminTimeoutMillis}
	for _, topic := range topics {
		req.Topics = append(req.Topics,
			kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: nodeCount})
	}

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		err = cmp.Or(err, codeError("creating", topic.Topic, topic.ErrorCode))
	}
	return err
}

func (a admin) deleteTopics(ctx context.Context, topics []string) error {
	req := kmsg.DeleteTopicsRequest{TimeoutMillis: adminTimeoutMillis, TopicNames: topics}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &topic})
	}

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		err = cmp.Or(err, codeError("deleting", "a topic", topic.ErrorCode))
	}
	return err
}

// deleteRecords deletes the records below end in each partition, or all records if end is -1.
func (a admin) deleteRecords(ctx context.Context, topic string, end int64) error {
	target := kmsg.DeleteRecordsRequestTopic{Topic: topic}
	for _, p := range allPartitions {
		target.Partitions = append(target.Partitions,
			kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: end})
	}

	req := kmsg.DeleteRecordsRequest{
		TimeoutMillis: adminTimeoutMillis,
		Topics:        []kmsg.DeleteRecordsRequestTopic{target},
	}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, result := range resp.Topics {
		for _, p := range result.Partitions {
			err = cmp.Or(err, codeError("deleting records of", topic, p.ErrorCode),
				require(p.LowWatermark >= max(1, end), "%s still starts at offset %d", topic, p.LowWatermark))
		}
	}
	return err
}

func (a admin) reassign(ctx context.Context, topics []string, replicas func(partition int32) []int32) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	for _, topic := range topics {
		target := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
		for _, p := range allPartitions {
			target.Partitions = append(target.Partitions,
				kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: replicas(p)})
		}
		req.Topics = append(req.Topics, target)
	}

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			err = cmp.Or(err, codeError("reassigning", topic.Topic, p.ErrorCode))
		}
	}
	return cmp.Or(err, codeError("reassigning", "partitions", resp.ErrorCode))
}

// electPreferredLeaders starts the elections, and the caller must check the leaders. multiraftd
// returns PREFERRED_LEADER_NOT_AVAILABLE also for a slow transfer that then completes.
func (a admin) electPreferredLeaders(ctx context.Context, topics []string) error {
	req := kmsg.NewPtrElectLeadersRequest()
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: allPartitions})
	}

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != kerr.ElectionNotNeeded.Code && p.ErrorCode != kerr.PreferredLeaderNotAvailable.Code {
				err = cmp.Or(err, codeError("electing a leader of", topic.Topic, p.ErrorCode))
			}
		}
	}
	return cmp.Or(err, codeError("electing", "leaders", resp.ErrorCode))
}

// coordinators returns the group coordinator and the transaction coordinator of each name.
func (a admin) coordinators(ctx context.Context, names []string) (map[string]int32, error) {
	nodes := map[string]int32{}
	for keyType, kind := range []string{"group", "transaction"} {
		req := kmsg.FindCoordinatorRequest{CoordinatorType: int8(keyType), CoordinatorKeys: names}
		resp, err := req.RequestWith(ctx, a)
		if err != nil {
			return nil, err
		}

		for _, c := range resp.Coordinators {
			if c.ErrorCode != 0 {
				return nil, codeError("finding the coordinator of", c.Key, c.ErrorCode)
			}
			nodes[kind+" coordinator of "+c.Key] = c.NodeID
		}
	}
	return nodes, nil
}

// checkCommitted fails unless the consumer group has committed at least the offset end in each
// partition of the input topic.
func (a admin) checkCommitted(ctx context.Context, group string, end int64) error {
	req := kmsg.OffsetFetchRequest{Group: group}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}

	var committed offsets
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			committed[p.Partition] = p.Offset
		}
	}

	// Only a recreated topic is shorter than initialRecords.
	isStale := end < initialRecords && slices.Max(committed[:]) >= initialRecords
	return cmp.Or(codeError("fetching the offsets of", group, resp.ErrorCode),
		require(!isStale, "has committed an offset of the deleted topic"),
		require(slices.Min(committed[:]) >= end, "commits no offsets"))
}

func (a admin) startShareGroupAtEarliest(ctx context.Context, group string) error {
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}}

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	return codeError("configuring", group, resp.Resources[0].ErrorCode)
}

// checkAcknowledged fails unless the share group has finished the offsets below end in each
// partition of the input topic.
func (a admin) checkAcknowledged(ctx context.Context, group string, end int64) error {
	req := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}

	finished := 0
	for _, topic := range resp.Groups[0].Topics {
		for _, p := range topic.Partitions {
			// Kafka stores a new start offset only with a later acknowledgement, but its lag is
			// current.
			if p.ErrorCode == 0 && (p.StartOffset >= end || p.Lag == 0) {
				finished++
			}
		}
	}

	return cmp.Or(codeError("describing the offsets of", group, resp.Groups[0].ErrorCode),
		require(finished == partitions, "does not acknowledge all records"))
}

// stableOffset returns the consumer group's offset in partition 0 of the input topic, or noOffset.
// It fails while a transaction has a pending offset there.
func (a admin) stableOffset(ctx context.Context, group string) (int, error) {
	req := kmsg.OffsetFetchRequest{Group: group, RequireStable: true}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return 0, err
	}

	offset := noOffset
	code := resp.ErrorCode
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			code = cmp.Or(code, p.ErrorCode)
			if p.Partition == 0 {
				offset = int(p.Offset)
			}
		}
	}
	return offset, codeError("fetching the offsets of", group, code)
}

func (a admin) checkTransactionState(ctx context.Context, id, want string) error {
	req := kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}

	got := resp.TransactionStates[0]
	return cmp.Or(codeError("describing", id, got.ErrorCode), require(got.State == want, "the state is %s", got.State))
}

// countProducerStates returns the number of partitions of a topic that have producer state.
func (a admin) countProducerStates(ctx context.Context, topic string) (int, error) {
	req := kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: allPartitions}},
	}
	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return 0, err
	}

	count := 0
	for _, result := range resp.Topics {
		for _, p := range result.Partitions {
			err = cmp.Or(err, codeError("describing the producers of", topic, p.ErrorCode))
			count += min(1, len(p.ActiveProducers))
		}
	}
	return count, err
}

// fence ends the open transaction of a transactional ID, as a new producer would.
func (a admin) fence(ctx context.Context, id string) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = adminTimeoutMillis

	resp, err := req.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	return codeError("fencing", id, resp.ErrorCode)
}

// checkRedirect fails unless a leader of the input topic sends consumers in consumerRack to a
// follower.
func (a admin) checkRedirect(ctx context.Context) error {
	describe := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(inputTopic)}}}
	metadata, err := describe.RequestWith(ctx, a)
	if err != nil {
		return err
	}

	topic := metadata.Topics[0]
	for _, p := range topic.Partitions {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition = p.Partition

		req := kmsg.NewPtrFetchRequest()
		req.Rack = consumerRack
		req.Topics = []kmsg.FetchRequestTopic{
			{Topic: inputTopic, TopicID: topic.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}},
		}

		resp, err := req.RequestWith(ctx, a.Broker(int(p.Leader)))
		if err != nil {
			return err
		}
		if len(resp.Topics) > 0 && resp.Topics[0].Partitions[0].PreferredReadReplica > 0 {
			return nil
		}
	}
	return errors.New("no leader names a preferred read replica")
}

func codeError(operation, object string, code int16) error {
	if code == 0 {
		return nil
	}
	return fmt.Errorf("%s %s: %w", operation, object, kerr.ErrorForCode(code))
}
