package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	partitionsPerTopic   = 10         // in the fixtures with many topics
	createdPartitionsMax = 500        // per request of a fixture, unless one topic has more
	bufferedRecordsMax   = 10_000_000 // lets a producer buffer all records of a fixture
)

// recordValue is the value of all records: 200 bytes of JSON.
var recordValue = fmt.Appendf(nil, `{"amount":7,"note":%q}`, strings.Repeat("x", 178))

// fixture is the state of one suite on one system. Each suite uses some of the fields.
type fixture struct {
	*system
	size   int
	source *fixture // the cluster that a mirror copies

	topics []string

	// These describe the topic of useNewTopic.
	topic        string
	kafkaTopicID [16]byte
	topicID      uint64 // the ID in gRPC; 0 on Kafka
	recordCount  int

	classicGroup     *classicGroup
	restrictedClient *kgo.Client // logs in as a user with ACLs
}

// commonFloors can be the peer of a case in any suite.
var commonFloors = []benchCase{
	{name: "floor.round-trip", isFloor: true, plan: func(f *fixture) operation {
		return kafkaOp[kmsg.DescribeClusterResponseBroker](len(f.Brokers),
			f.toEntry(kmsg.NewPtrDescribeClusterRequest()))
	}},
	{name: "floor.write", isFloor: true, plan: func(f *fixture) operation {
		return operation{run: func(ctx context.Context) error { return writeOneRecord(ctx, f.kafka) }}
	}},
	{name: "kcat.metadata", isFloor: true, plan: func(f *fixture) operation {
		return f.kcatOp(wantText{`topic "`, 1 + len(f.topics)}, "-L")
	}},
}

var (
	roundTripFloor = floor("floor.round-trip")
	writeFloor     = floor("floor.write")
	kcatFloor      = floor("kcat.metadata")
)

func (s *system) createTopicsOp(topics []string, partitions int) operation {
	request := &kmsg.CreateTopicsRequest{TimeoutMillis: timeoutMillis}
	request.Topics = convert(topics, func(topic string) kmsg.CreateTopicsRequestTopic {
		return kmsg.CreateTopicsRequestTopic{
			Topic: topic, NumPartitions: int32(partitions), ReplicationFactor: int16(len(s.Brokers)),
		}
	})
	return kafkaOp[kmsg.CreateTopicsResponseTopic](len(topics), s.toEntry(request))
}

// awaitLeaders returns a step that waits until every partition serves ListOffsets. Kafka responds to
// the creation of a partition before it has created the replicas.
func (s *system) awaitLeaders(topics []string, partitions int) step {
	op := s.listOffsetsOp(topics, len(topics)*partitions, latestOffset, 0)
	return func(ctx context.Context) error { return harness.Retry(ctx, func() error { return op.do(ctx) }) }
}

// createTopics returns a step that creates topics and waits for their leaders.
func (s *system) createTopics(topics []string, partitions int) step {
	var steps []step
	for chunk := range slices.Chunk(topics, max(1, createdPartitionsMax/partitions)) {
		steps = append(steps, s.createTopicsOp(chunk, partitions).do, s.awaitLeaders(chunk, partitions))
	}
	return sequence(steps...)
}

func (s *system) deleteTopicsOp(topics []string) operation {
	request := &kmsg.DeleteTopicsRequest{TimeoutMillis: timeoutMillis}
	request.Topics = convert(topics, func(topic string) kmsg.DeleteTopicsRequestTopic {
		return kmsg.DeleteTopicsRequestTopic{Topic: &topic}
	})
	return kafkaOp[kmsg.DeleteTopicsResponseTopic](len(topics), s.toEntry(request))
}

// dropTopics returns a step that deletes topics permanently, so that multiraftd keeps no replicas
// for an undelete.
func (s *system) dropTopics(topics ...string) step {
	if s.Nodes == nil {
		return s.deleteTopicsOp(topics).do
	}

	return sequence(convert(topics, func(topic string) step {
		return rpcOp(s.rpc().DeleteTopic, &multiraftv1.DeleteTopicRequest{
			Topic: &multiraftv1.DeleteTopicRequest_Name{Name: topic}, Now: true, Force: true,
		}).do
	})...)
}

// fill returns a step that appends records to each partition of the topics, in batches of at most
// 16 KiB.
func (s *system) fill(topics []string, partitions, recordsPerPartition int) step {
	return func(ctx context.Context) error {
		client, err := s.connect(kgo.ProducerBatchMaxBytes(16<<10), kgo.MaxBufferedRecords(bufferedRecordsMax),
			kgo.ManualFlushing())
		if err != nil {
			return err
		}
		defer client.Close()

		var promise kgo.FirstErrPromise
		for _, topic := range topics {
			for _, p := range partitionNumbers(partitions) {
				for range recordsPerPartition {
					client.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: recordValue}, promise.Promise())
				}
			}
		}

		if err := client.Flush(ctx); err != nil {
			return err
		}
		return promise.Err()
	}
}

// topicCount returns the number of topics that f.size partitions take in a fixture with many topics.
func (f *fixture) topicCount() int { return max(1, f.size/partitionsPerTopic) }

func (f *fixture) partitionCount() int { return len(f.topics) * partitionsPerTopic }

// growTopics adds topics with records until f.topics has count of them.
func (f *fixture) growTopics(ctx context.Context, prefix string, count, partitions, recordsPerPartition int) error {
	added := numberedNames(prefix, count)[len(f.topics):]
	f.topics = append(f.topics, added...)
	return sequence(f.createTopics(added, partitions), f.fill(added, partitions, recordsPerPartition))(ctx)
}

// useNewTopic creates a topic with records, and makes it f.topic.
func (f *fixture) useNewTopic(ctx context.Context, partitions, recordsPerPartition int) error {
	f.topic = f.uniqueName("topic")
	f.recordCount = partitions * recordsPerPartition
	topics := []string{f.topic}
	err := sequence(f.createTopics(topics, partitions), f.fill(topics, partitions, recordsPerPartition))(ctx)
	if err != nil {
		return err
	}

	described, err := f.describeTopics(ctx, f.topic)
	if err != nil {
		return err
	}
	f.kafkaTopicID = described[0].TopicID
	if f.rpcByNode == nil {
		return nil
	}

	description, err := f.describeLinearizably(ctx, f.topic)
	f.topicID = description.GetTopicId()
	return err
}

// deleteAll deletes the topics and ACLs that a suite has left on Kafka. The deletion of a topic also
// deletes its committed offsets.
func (f *fixture) deleteAll(ctx context.Context) error {
	described, err := ask[kmsg.MetadataResponseTopic](ctx, 1, f.toEntry(kmsg.NewPtrMetadataRequest()))
	if err != nil {
		return err
	}

	var topics []string
	for _, t := range described {
		if !t.IsInternal && *t.Topic != steadyTopic {
			topics = append(topics, *t.Topic)
		}
	}

	var steps []step
	for chunk := range slices.Chunk(topics, createdPartitionsMax/partitionsPerTopic) {
		steps = append(steps, f.deleteTopicsOp(chunk).do)
	}
	return sequence(append(steps, f.deleteACLsOf(nil))...)(ctx)
}
