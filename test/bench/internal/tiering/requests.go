package tiering

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	// These are the prices of S3 Standard in us-east-1.
	dollarsPerWrite = 0.005 / 1000
	dollarsPerRead  = 0.0004 / 1000

	slowConsumerMegabytesPerSecond = 10
	// slowRequestMegabytesPerSecond makes the store the limit of the uploads, and not the CPUs.
	slowRequestMegabytesPerSecond = 5
)

// withRequestCost runs f, which moves a topic's records, and reports its requests.
func (b *benchmark) withRequestCost(name string, t topic, f func() error) error {
	writesBefore, readsBefore := b.store.writes.Load(), b.store.reads.Load()
	err := f()

	gigabytes := t.megabytes() / 1000
	writes := float64(b.store.writes.Load()-writesBefore) / gigabytes
	reads := float64(b.store.reads.Load()-readsBefore) / gigabytes
	b.add(name+": requests per GB", writes+reads)
	b.add(name+": USD per month at 1 TB", 1000*(writes*dollarsPerWrite+reads*dollarsPerRead))
	return err
}

func (b *benchmark) produceAndMove(ctx context.Context, t topic) error {
	if err := b.produce(ctx, t); err != nil {
		return err
	}

	_, err := b.moveToBucket(ctx, t)
	return err
}

func (b *benchmark) measureTimeLookup(ctx context.Context) error {
	t := topic{name: "wide", partitions: 300, records: 30_000}
	if err := b.produceAndMove(ctx, t); err != nil {
		return err
	}

	client, err := b.Connect()
	if err != nil {
		return err
	}
	defer client.Close()

	began := time.Now()
	offsets, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, 1, t.name)
	b.add(fmt.Sprintf("Time lookup in %d partitions of 1 MB, s", len(offsets[t.name])), time.Since(began).Seconds())
	return cmp.Or(err, offsets.Error())
}

func (b *benchmark) measureReplays(ctx context.Context) error {
	var rates []float64
	for _, c := range []struct{ name, settings string }{
		{"Full objects", ""}, {"Objects of 1 MiB", "--config segment.bytes=1048576"},
	} {
		t := topic{name: fmt.Sprint("replayed-", len(rates)), partitions: 1, records: 20_000, settings: c.settings}
		err := b.produce(ctx, t)
		if err == nil {
			err = b.withRequestCost(c.name+", uploading", t, func() error {
				_, err := b.moveToBucket(ctx, t)
				return err
			})
		}
		if err == nil {
			err = b.withRequestCost(c.name+", replaying", t, func() error {
				rate, downloads, err := b.replay(ctx, t, 0)
				rates = append(rates, rate)
				b.add(c.name+", replaying: MB/s", rate)
				b.add(c.name+", replaying: bytes downloaded per byte", downloads)
				return err
			})
		}
		if err != nil {
			return err
		}
	}

	b.add("Replay rate of 1 MiB objects over full ones", rates[1]/rates[0])
	return nil
}

func (b *benchmark) measureSlowConsumer(ctx context.Context) error {
	t := topic{name: "slow", partitions: 64, records: 30_000}
	if err := b.produceAndMove(ctx, t); err != nil {
		return err
	}

	_, downloads, err := b.replay(ctx, t, slowConsumerMegabytesPerSecond)
	b.add("Consumer of 64 partitions at 10 MB/s: bytes downloaded per byte", downloads)
	if err == nil {
		// The cache holds only the end of the topic, which this consumer evicts before it gets there.
		_, downloads, err = b.replay(ctx, t, 0)
		b.add("The same at full speed: bytes downloaded per byte", downloads)
	}
	return err
}

func (b *benchmark) measureUploads(ctx context.Context) error {
	t := topic{name: "backlog", partitions: 16, records: 80_000}
	if err := b.produce(ctx, t); err != nil {
		return err
	}

	b.store.bytesPerSecond.Store(slowRequestMegabytesPerSecond * 1e6)
	return b.withRequestCost("Backlog in 16 partitions", t, func() error {
		took, err := b.moveToBucket(ctx, t)
		b.add("Backlog in 16 partitions: rate over that of one request, with verification",
			t.megabytes()/took.Seconds()/slowRequestMegabytesPerSecond)
		return err
	})
}
