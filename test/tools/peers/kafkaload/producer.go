package main

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// producer is one client.
type producer struct {
	cl    *kgo.Client
	to    *load.Generator
	limit time.Duration
	// records recycles acknowledged records, because the load generator shares the CPUs with the
	// servers.
	records sync.Pool
}

// Append implements load.Producer.
func (p *producer) Append(_ context.Context, partition int, _ uint64, value []byte) error {
	r, ok := p.records.Get().(*kgo.Record)
	if !ok {
		r = new(kgo.Record)
	}
	*r = kgo.Record{Topic: topic, Partition: int32(partition), Value: append(r.Value[:0], value...)}
	// Use a background context, so that an accepted record still completes after the run ends.
	p.cl.Produce(context.Background(), r, p.settled)
	return nil
}

// settled is the callback that receives a record's result.
func (p *producer) settled(r *kgo.Record, err error) {
	p.to.AckedOne(int(r.Partition), load.Sequence(r.Value), err)
	p.records.Put(r)
}

// Close implements load.Producer.
func (p *producer) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()
	return p.cl.Flush(ctx)
}
