package cost

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const produceVersion = 8

// producer sends the Java producer's requests to one leader: idempotent, with acks=all, and with
// one batch for each of the leader's next partitions.
type producer struct {
	conn       *kafkaConn
	partitions []*partition
	next       int           // index of the partition that gets the next batch
	batches    []batch       // a buffer for each batch of a request
	inFlight   [][]sentBatch // by request, oldest first
	consumer   *consumer     // nil unless the workload has a consumer
}

// sentBatch is a batch that awaits its acknowledgment.
type sentBatch struct {
	partition *partition
	offset    int64
}

func newProducer(ctx context.Context, w workload, l leader, b batch) (*producer, error) {
	if len(l.partitions) < w.batchesPerRequest {
		return nil, fmt.Errorf("the node at %s leads %d partitions, but a request needs %d",
			l.addr, len(l.partitions), w.batchesPerRequest)
	}

	conn, err := dialKafka(ctx, l)
	if err != nil {
		return nil, err
	}

	p := &producer{conn: conn, partitions: l.partitions}
	for range w.batchesPerRequest {
		p.batches = append(p.batches, b.clone())
	}
	if !w.hasConsumer {
		return p, nil
	}

	consumerConn, err := dialKafka(ctx, l)
	if err != nil {
		return nil, err
	}

	p.consumer = &consumer{conn: consumerConn, partition: l.partitions[0], batch: b}
	return p, p.consumer.sendFetch(tailWaitMillis)
}

func (p *producer) send() error {
	req := &kmsg.ProduceRequest{Version: produceVersion, Acks: -1, TimeoutMillis: harness.RequestTimeoutMillis}
	sent := make([]sentBatch, len(p.batches))
	for i, b := range p.batches {
		target := p.partitions[p.next]
		p.next = (p.next + 1) % len(p.partitions)

		sent[i] = sentBatch{partition: target, offset: target.endOffset}
		b.setSequence(target.endOffset)
		target.endOffset += b.records

		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != target.topic {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: target.topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: target.index, Records: b.data})
	}

	p.inFlight = append(p.inFlight, sent)
	if err := p.conn.send(req); err != nil {
		return fmt.Errorf("sending a Produce request: %w", err)
	}
	return nil
}

// receive waits for the oldest request's response, and for the consumer to read its record.
func (p *producer) receive() error {
	resp := &kmsg.ProduceResponse{Version: produceVersion}
	if err := p.conn.receive(resp); err != nil {
		return fmt.Errorf("receiving a Produce response: %w", err)
	}

	sent := p.inFlight[0]
	p.inFlight = p.inFlight[1:]
	if err := checkProduced(resp, sent); err != nil {
		return err
	}

	if p.consumer != nil {
		return p.consumer.catchUp()
	}
	return nil
}

// checkProduced checks that the response acknowledges each batch once, at the expected offset. It
// overwrites sent.
func checkProduced(resp *kmsg.ProduceResponse, sent []sentBatch) error {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			i := slices.IndexFunc(sent, func(s sentBatch) bool {
				return s.partition.topic == t.Topic && s.partition.index == p.Partition
			})
			if i < 0 {
				return fmt.Errorf("the Produce response has an unexpected result for %s/%d", t.Topic, p.Partition)
			}

			s := sent[i]
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("producing to %s: %w", s.partition, err)
			}
			if p.BaseOffset != s.offset {
				return fmt.Errorf("producing to %s: got offset %d, want %d", s.partition, p.BaseOffset, s.offset)
			}
			sent = slices.Delete(sent, i, i+1)
		}
	}

	if len(sent) > 0 {
		return fmt.Errorf("the Produce response has no result for %s", sent[0].partition)
	}
	return nil
}
