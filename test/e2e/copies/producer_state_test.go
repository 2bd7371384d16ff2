package copies

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// idempotentBatch is a batch in partition 0 of mainTopic, which its producer can send again.
type idempotentBatch struct {
	encoded []byte
	offset  int64
}

func (src *source) produceIdempotently() *idempotentBatch {
	id, epoch, err := src.kafka.ProducerID(src.ctx)
	src.must(err)

	record := client.Record{
		Key: []byte("key"), Value: src.encodeValue(src.s.source.topics[0]), TimestampMillis: time.Now().UnixMilli(),
	}
	encoded, err := recordbatch.Encode(nil, recordbatch.Producer{ID: id, Epoch: epoch}, []client.Record{record})
	src.must(err)

	offset, err := src.sendBatch(mainTopic, encoded)
	src.must(err)
	return &idempotentBatch{encoded, offset}
}

func (c *cluster) sendBatch(topic string, encoded []byte) (offset int64, err error) {
	metadataReq := kmsg.NewPtrMetadataRequest()
	metadataReq.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	metadata, err := metadataReq.RequestWith(c.ctx, c.kafka)
	c.must(err)

	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10_000
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      topic,
		TopicID:    metadata.Topics[0].TopicID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: encoded}},
	}}

	resp, err := req.RequestWith(c.ctx, c.kafka)
	c.must(err)
	result := resp.Topics[0].Partitions[0]
	return result.BaseOffset, kerr.ErrorForCode(result.ErrorCode)
}

func (tr *trial) compareProducerState() bool {
	if tr.lastBatch == nil {
		return false
	}

	offset, err := tr.target.sendBatch(tr.s.nameInTarget(mainTopic), tr.lastBatch.encoded)
	if err != nil || offset != tr.lastBatch.offset {
		tr.report(copyplan.ProducerState, "a repeated batch got offset %d, %v, want %d",
			offset, err, tr.lastBatch.offset)
	}
	return true
}
