package speed

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	measurementTime = 1500 * time.Millisecond
	// recentAge is the time between writing and reading the backlog in the row "recent".
	recentAge = 12 * time.Second

	// A fan-out measurement runs in steps, and fanoutStepsMax limits its disk use on a fast machine. A write
	// costs about as much as two reads, so a step writes fanoutStepMB/(readers+2).
	fanoutStepMB, fanoutStepsMax = 180, 5
)

var (
	smallBacklog = storedTopic{batchKiB: 1, partitions: 12, megabytes: 100}
	largeBacklog = storedTopic{batchKiB: 16, partitions: 48, megabytes: 400}
	// recentBacklog is larger than a journal segment. It has many partitions so that it is written quickly.
	recentBacklog = storedTopic{batchKiB: 1, partitions: 48, megabytes: 80}

	fanoutLoad = load{batchKiB: 16, partitions: 48, connections: 1, batchesPerRequest: 24, requestsInFlight: 2}

	// noSealingFlags keep a node idle while another system is measured.
	noSealingFlags = []string{"--seal-after", "24h"}
)

func consumerRows() []consumerRow {
	return []consumerRow{
		fanoutRow(1, false), fanoutRow(4, false), fanoutRow(10, false),
		fanoutRow(1, true), fanoutRow(4, true), fanoutRow(10, true),
		sealedRow(smallBacklog, true), sealedRow(largeBacklog, true), sealedRow(smallBacklog, false),
		{name: "recent-1KiB-plain", config: harness.Config{Servers: 1}, prepare: prepareRecent},
		writeRow(1), writeRow(16),
		compactedRow(), transactionalRow(), tieredRow(),
	}
}

// startTimer returns a function that reports whether a measurement that starts now should continue.
func (s rowServer) startTimer() (hasTimeLeft func() bool) {
	end := time.Now().Add(s.options.scaled(measurementTime))
	return func() bool { return time.Now().Before(end) }
}

func linkName(useTLS bool) string {
	if useTLS {
		return "tls"
	}
	return "plain"
}

func fanoutRow(readers int, useTLS bool) consumerRow {
	prepare := func(ctx context.Context, s rowServer) (measureFunc, error) {
		client, err := fanoutLoad.newClient(ctx, s.Cluster, s.topic)
		if err != nil {
			return nil, err
		}

		batches := s.count(fanoutStepMB/float64(readers+2), client.BatchBytes())
		fanout, err := client.NewFanout(ctx, readers)
		return func(isWarmup bool, r *result) error {
			return s.measure(r, func() (total int, err error) {
				hasTimeLeft := s.startTimer()
				for step, bytes := 0, 0; err == nil && step < fanoutStepsMax && hasTimeLeft(); step++ {
					bytes, err = fanout.Run(ctx, batches, cost.ReadOptions{CheckCRC: isWarmup})
					total += bytes
				}
				return total, err
			})
		}, err
	}

	return consumerRow{
		name:    fmt.Sprintf("follow-%d-%s", readers, linkName(useTLS)),
		config:  harness.Config{Servers: 1, Flags: noSealingFlags, TLS: useTLS},
		prepare: prepare,
	}
}

func sealedRow(t storedTopic, useTLS bool) consumerRow {
	prepare := func(ctx context.Context, s rowServer) (measureFunc, error) {
		b, err := s.writeBacklog(ctx, t, s.topic)
		if err != nil {
			return nil, err
		}

		if s.Nodes != nil {
			if err := s.Restart(ctx, s.binary); err != nil { // A restart ends the last segment.
				return nil, err
			}
			if err := awaitSealing(ctx, s.Cluster, sealedShareMin*float64(b.bytes)/1e6); err != nil {
				return nil, err
			}
		}
		return s.openBacklog(ctx, b)
	}

	config := singleServer(nil)
	config.TLS = useTLS
	name := fmt.Sprintf("sealed-%dKiB-%s", t.batchKiB, linkName(useTLS))
	return consumerRow{name: name, config: config, prepare: prepare}
}

// prepareRecent writes a new topic for each measurement of a node, and reads it at the age of recentAge.
// Kafka needs only one topic, because it does not move records as they age.
func prepareRecent(ctx context.Context, s rowServer) (measureFunc, error) {
	topics := 0
	writeAndOpen := func(ctx context.Context, age time.Duration) (measureFunc, error) {
		topics++
		b, err := s.writeBacklog(ctx, recentBacklog, fmt.Sprint(s.topic, "-", topics))
		if err == nil {
			err = harness.Sleep(ctx, age)
		}
		if err != nil {
			return nil, err
		}
		return s.openBacklog(ctx, b)
	}
	if s.Nodes == nil {
		return writeAndOpen(ctx, 0)
	}

	return func(isWarmup bool, r *result) error {
		if isWarmup {
			return nil // Each measurement verifies its own topic.
		}

		ctx, disconnect := context.WithCancel(ctx)
		defer disconnect()

		measure, err := writeAndOpen(ctx, recentAge)
		if err != nil {
			return err
		}
		return measure(false, r)
	}, nil
}

// writeRow writes to three nodes, with one batch per Raft entry.
func writeRow(batchKiB int) consumerRow {
	prepare := func(ctx context.Context, s rowServer) (measureFunc, error) {
		l := load{batchKiB: batchKiB, partitions: 192, connections: 1, batchesPerRequest: 16, requestsInFlight: 2}
		client, err := l.newClient(ctx, s.Cluster, s.topic)
		return func(isWarmup bool, r *result) error {
			err := s.measure(r, func() (int, error) {
				batches, err := client.ProduceWhile(ctx, s.startTimer())
				return batches * client.BatchBytes(), err
			})
			if err == nil && isWarmup {
				err = client.Verify(ctx)
			}
			return err
		}, err
	}

	return consumerRow{
		name:       fmt.Sprintf("write-%dKiB", batchKiB),
		config:     harness.Config{Flags: noSealingFlags},
		skipsKafka: true,
		prepare:    prepare,
	}
}

// backlog is a topic that is completely written.
type backlog struct {
	topic   string
	bytes   int // 0 if only the first read can determine the size
	options cost.ReadOptions
}

func (s rowServer) writeBacklog(ctx context.Context, t storedTopic, name string) (backlog, error) {
	client, err := t.load().newClient(ctx, s.Cluster, name)
	if err != nil {
		return backlog{}, err
	}

	_, err = client.Produce(ctx, s.count(t.megabytes, client.BatchBytes()))
	return backlog{topic: topicName(name, 0), bytes: client.Batches() * client.BatchBytes()}, err
}

// openBacklog reads the topic once, to verify its checksums and to fill the caches. The returned function
// reads it repeatedly for measurementTime.
func (s rowServer) openBacklog(ctx context.Context, b backlog) (measureFunc, error) {
	admin, err := s.Connect()
	if err != nil {
		return nil, err
	}
	defer admin.Close()

	reader, err := cost.NewBacklogReader(ctx, admin, b.topic, readConnections, b.options)
	if err != nil {
		return nil, err
	}

	read := func(checkCRC bool) error {
		reader.Options.CheckCRC = checkCRC
		bytes, err := reader.ReadAll(ctx)
		if b.bytes == 0 {
			b.bytes = bytes
		}
		if err == nil && bytes != b.bytes {
			err = fmt.Errorf("read %d bytes from topic %s, want %d", bytes, b.topic, b.bytes)
		}
		return err
	}
	if err := read(true); err != nil {
		return nil, err
	}

	return func(isWarmup bool, r *result) error {
		return s.measure(r, func() (total int, err error) {
			for hasTimeLeft := s.startTimer(); err == nil && hasTimeLeft(); {
				err = read(isWarmup)
				total += b.bytes
			}
			return total, err
		})
	}, nil
}
