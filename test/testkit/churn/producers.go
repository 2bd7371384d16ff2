package churn

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// InitProducer returns a new producer ID. transactionalID may be nil.
func (c Client) InitProducer(ctx context.Context, transactionalID *string) (int64, error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = transactionalID, requestTimeoutMillis
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return 0, err
	}
	return resp.ProducerID, kerr.ErrorForCode(resp.ErrorCode)
}

// ProduceOnce appends one record to each partition of t, as a new idempotent producer.
func (c Client) ProduceOnce(ctx context.Context, t Topic) (refusal error) {
	id, err := c.InitProducer(ctx, nil)
	if err != nil {
		return err
	}

	batch := newBatch(id)
	byLeader := map[int32][]kmsg.ProduceRequestTopicPartition{}
	for p, leader := range t.Leaders {
		byLeader[leader] = append(byLeader[leader],
			kmsg.ProduceRequestTopicPartition{Partition: int32(p), Records: batch})
	}

	for leader, partitions := range byLeader { // the order does not matter
		req := kmsg.NewPtrProduceRequest()
		req.Acks, req.TimeoutMillis = -1, requestTimeoutMillis
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: t.Name, TopicID: t.ID, Partitions: partitions}}
		resp, err := req.RequestWith(ctx, c.Broker(int(leader)))
		if err != nil {
			return err
		}

		for _, p := range resp.Topics[0].Partitions {
			refusal = cmp.Or(refusal, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return refusal
}

func newBatch(producerID int64) []byte {
	const lengthEnd, checksumStart, checksumEnd, headerBytes = 12, 17, 21, 61

	record := kmsg.Record{Value: []byte("x")}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: producerID,
		NumRecords: 1, Records: record.AppendTo(nil),
	}
	batch.Length = int32(headerBytes - lengthEnd + len(batch.Records))

	raw := batch.AppendTo(nil)
	checksum := crc32.Checksum(raw[checksumEnd:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(raw[checksumStart:], checksum)
	return raw
}
