package fsync

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// producer is one Kafka client of the workload.
type producer struct {
	cl        *kgo.Client
	generator *load.Generator
	// recordPool reuses acknowledged records to save CPU time, which this program shares with the
	// servers.
	recordPool sync.Pool
}

// Append implements load.Producer.
func (p *producer) Append(_ context.Context, partition int, _ uint64, value []byte) error {
	r, ok := p.recordPool.Get().(*kgo.Record)
	if !ok {
		r = new(kgo.Record)
	}
	*r = kgo.Record{Topic: topic, Partition: int32(partition), Value: append(r.Value[:0], value...)}
	// Use a background context, so that an accepted record still completes after the run ends.
	p.cl.Produce(context.Background(), r, p.onProduceResult)
	return nil
}

// onProduceResult is the callback that receives a record's result.
func (p *producer) onProduceResult(r *kgo.Record, err error) {
	p.generator.CompleteRecord(int(r.Partition), load.SequenceFromValue(r.Value), err)
	p.recordPool.Put(r)
}

// Close implements load.Producer.
func (p *producer) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, produceTimeout)
	defer cancel()
	return p.cl.Flush(ctx)
}
