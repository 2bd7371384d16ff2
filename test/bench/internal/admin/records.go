package admin

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// producerEpoch identifies a transactional producer.
type producerEpoch struct {
	id    int64
	epoch int16
}

// encodeBatch returns an uncompressed batch of records. It is the first batch of a transaction of
// the producer, unless that is nil.
func encodeBatch(recordCount int, producer *producerEpoch) []byte {
	const (
		lengthEnd, checksumStart, checksumEnd, headerBytes = 12, 17, 21, 61 // positions in a batch
		isTransactional                                    = 1 << 4
	)

	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		LastOffsetDelta: int32(recordCount - 1), NumRecords: int32(recordCount),
	}
	if producer != nil {
		batch.Attributes = isTransactional
		batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = producer.id, producer.epoch, 0
	}

	for i := range recordCount {
		record := kmsg.Record{OffsetDelta: int32(i), Value: recordValue}
		record.Length = int32(len(record.AppendTo(nil)) - 1) // A length of 0 takes one byte.
		batch.Records = record.AppendTo(batch.Records)
	}
	batch.Length = int32(headerBytes - lengthEnd + len(batch.Records))

	encoded := batch.AppendTo(nil)
	checksum := crc32.Checksum(encoded[checksumEnd:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(encoded[checksumStart:], checksum)
	return encoded
}

// produceRequest appends the same batch to each partition.
func produceRequest(topics []topicPartitions, batch []byte) *kmsg.ProduceRequest {
	request := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: timeoutMillis}
	request.Topics = convert(topics, func(t topicPartitions) kmsg.ProduceRequestTopic {
		partitions := convert(t.partitions, func(p int32) kmsg.ProduceRequestTopicPartition {
			return kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch}
		})
		return kmsg.ProduceRequestTopic{Topic: t.name, Partitions: partitions}
	})
	return request
}

func (s *system) produceOp(topics []string, partitionCount int, batch []byte) operation {
	build := func(topics []topicPartitions) kmsg.Request { return produceRequest(topics, batch) }
	return kafkaOp[kmsg.ProduceResponseTopicPartition](partitionCount, s.toLeaders(topics, build))
}

// fetchRequest asks for the first batch of each partition, without a fetch session.
func fetchRequest(topics []topicPartitions, partitionBytesMax int32) *kmsg.FetchRequest {
	request := kmsg.NewPtrFetchRequest()
	request.Topics = convert(topics, func(t topicPartitions) kmsg.FetchRequestTopic {
		partitions := convert(t.partitions, func(p int32) kmsg.FetchRequestTopicPartition {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.Partition, partition.PartitionMaxBytes = p, partitionBytesMax
			return partition
		})
		return kmsg.FetchRequestTopic{Topic: t.name, TopicID: t.id, Partitions: partitions}
	})
	return request
}

// fetchOp requires records from each of the partitions.
func fetchOp(partitionCount int, build requestBuilder) operation {
	hasRecords := func(p kmsg.FetchResponseTopicPartition) bool { return len(p.RecordBatches) > len(recordValue) }
	return inspectedKafkaOp(partitionCount, build, every("records", hasRecords))
}
