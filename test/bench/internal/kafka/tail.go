package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	tailConsumers      = 100
	tailPartitions     = 12
	tailBusyPartitions = 3
	tailRecords        = 120

	// tailProduceInterval is the time between two produced records. It is long enough for all
	// consumers to fetch each record separately, and leaves the CPUs partly idle. With saturated
	// CPUs, the CPU time per record would depend only on the produce rate.
	tailProduceInterval = 50 * time.Millisecond

	// fetchWaitMax is the default of the Java consumer's fetch.max.wait.ms.
	fetchWaitMax = 500 * time.Millisecond
)

func prepareTailingConsumers(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	t := topic{name: "tail", partitions: tailPartitions}
	clusters, err := r.sharedClusters(ctx, t)
	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		return measureTailingConsumers(ctx, c, t, s.count(tailRecords))
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}}, err
}

func measureTailingConsumers(ctx context.Context, c *cluster, t topic, records int) (metrics, error) {
	end, err := c.listOffsets(ctx, latestOffset, t)
	if err != nil {
		return nil, err
	}

	producer, err := c.Connect(kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(t.name))
	if err != nil {
		return nil, err
	}
	defer producer.Close()

	consumers := make([]*kgo.Client, tailConsumers)
	for i := range consumers {
		consumers[i], err = c.newConsumer(end, kgo.FetchMaxWait(fetchWaitMax))
		if err != nil {
			return nil, err
		}
		defer consumers[i].Close()
	}

	// Warm up with one record per partition. Once every consumer has received them, all connections
	// and fetch sessions exist.
	if err := deliverToAllConsumers(ctx, producer, consumers, t.partitions, t.partitions); err != nil {
		return nil, err
	}

	start := time.Now()
	cpu, err := harness.MeasureCPU(c.PIDs, func() error {
		return deliverToAllConsumers(ctx, producer, consumers, records, tailBusyPartitions)
	})
	return metrics{
		serverCPUPerRecord: microsPerRecord(cpu, records),
		recordsPerSecond:   float64(records) / time.Since(start).Seconds(),
	}, err
}

// deliverToAllConsumers produces one record per tailProduceInterval, round-robin over the given
// number of partitions. It returns when every consumer has received all the records.
func deliverToAllConsumers(
	ctx context.Context, producer *kgo.Client, consumers []*kgo.Client, records, partitions int,
) error {
	start := time.Now()
	return inParallel(ctx, len(consumers)+1, func(ctx context.Context, i int) error {
		if i < len(consumers) {
			return consume(ctx, consumers[i], records)
		}

		for n := range records {
			if err := producer.ProduceSync(ctx, &kgo.Record{Partition: int32(n % partitions), Value: randomSlice(100)}).
				FirstErr(); err != nil {
				return err
			}
			if err := harness.Sleep(ctx, time.Duration(n+1)*tailProduceInterval-time.Since(start)); err != nil {
				return err
			}
		}

		return nil
	})
}
