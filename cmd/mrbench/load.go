package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

const (
	// producersPerClient is how many producers share one client.Client and its gRPC connections.
	// More producers could exceed a node's limit on streams per connection.
	producersPerClient  = 64
	recordOverheadBytes = 256     // buffer space per record in addition to its value
	bufferBytesMin      = 1 << 20 // minimum buffer size of a producer
)

// producerWorkload is a benchmark workload together with its producers and their cluster
// connections.
type producerWorkload struct {
	*load.Load
	producers []load.Producer
	clients   []*client.Client // connections used only for producing
}

// producerAdapter adapts client.Producer to load.Producer. The result of each append reaches the
// load generator through the producer's OnAck callback.
type producerAdapter struct{ *client.Producer }

// Append implements load.Producer. It discards the handle that client.Producer.Append returns,
// because the OnAck callback reports each result.
func (p producerAdapter) Append(ctx context.Context, partition int, _ uint64, value []byte) error {
	_, err := p.Producer.Append(ctx, partition, client.Record{Value: value})
	return err
}

func newProducerWorkload(ctx context.Context, o *options, partitions int, p *load.Payload) (*producerWorkload, error) {
	l := &producerWorkload{
		Load: load.New(load.Config{
			Partitions:         partitions,
			Clients:            o.clientCount,
			InFlightRecordsMax: o.inFlightRecordsMax,
			TotalRecords:       o.recordLimit,
			RecordsPerSecond:   o.recordsPerSecond,
			BatchBytes:         o.batchBytes,
			Linger:             o.linger,
		}, p),
	}
	for id, g := range l.Clients() {
		if id%producersPerClient == 0 {
			c, err := o.openClient()
			if err != nil {
				return nil, errors.Join(err, l.close())
			}
			l.clients = append(l.clients, c)
		}

		onAck := func(a client.Ack) { g.CompleteOldestRecords(int(a.Partition), a.Records, a.Err) }
		one, err := l.clients[len(l.clients)-1].NewProducer(ctx, o.topic, o.producerConfig(onAck))
		if err != nil {
			return nil, errors.Join(err, l.close())
		}

		l.producers = append(l.producers, producerAdapter{one})
		if limit := one.RecordBytesMax(); o.valueBytes > limit {
			return nil, errors.Join(fmt.Errorf("--size %d exceeds the cluster's maximum record size of %d bytes",
				o.valueBytes, limit), l.close())
		}
	}
	return l, nil
}

// close closes the producers without flushing, and then closes the clients. A finished run has no
// records left to flush.
func (l *producerWorkload) close() error {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	var errs []error
	for _, p := range l.producers {
		// Pass a canceled context, so that Close returns without flushing. Close then returns an
		// error, which is expected.
		_ = p.Close(ended)
	}

	for _, c := range l.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// run runs the workload and returns its result and the CPU time that this process used.
func (l *producerWorkload) run(ctx context.Context, j *benchJob) (res *load.Result, cpu time.Duration, err error) {
	before, err := cpuTime()
	if err != nil {
		return nil, 0, err
	}
	res = l.Run(ctx, l.producers, j.runDuration, j.stdinToWatchForEOF(), j.stderr)
	after, err := cpuTime()
	return res, after - before, err
}
