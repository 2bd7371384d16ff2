package source

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

// Produce appends a batch with acks=all, and returns its base offset.
func (s *Cluster) Produce(ctx context.Context, p LedPartition, batch []byte) (int64, error) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(bounded.RequestTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      p.Topic,
		TopicID:    p.TopicID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.Partition, Records: batch}},
	}}

	resp, err := req.RequestWith(ctx, s.Client.Broker(int(p.Leader.Broker)))
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the response omits the partition")
	}

	result := resp.Topics[0].Partitions[0]
	return result.BaseOffset, kerr.ErrorForCode(result.ErrorCode)
}
