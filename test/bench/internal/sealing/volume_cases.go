package sealing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

const (
	fewPartitions, manyPartitions = 50, 5000
	replayedPartitions            = 10
	// sealingPhases is the length of a phase with sealing, in phases without.
	sealingPhases = 3
	// lastMergedSegment ends the case with many partitions after two merges of 16 files.
	lastMergedSegment = "00000032.seg"
	largeValueBytes   = 256 << 10
	// saturatingValueBytes lets the disk be the limit, and not the processor.
	saturatingValueBytes = 16 << 10
	// pacedInFlight is high enough that a fixed rate never waits for responses.
	pacedInFlight = 1024
)

// comparePhases runs a load while sealing is paused, and then while it runs until goOn ends.
func comparePhases(
	ctx context.Context, o *options, n *node, l load, goOn func() func(int64) bool, t *harness.Table,
) error {
	before, err := n.volume.Stats()
	if err := errors.Join(err, n.mrctl(ctx, "cluster", "sealing", "--pause")); err != nil {
		return err
	}

	paused, err := l.run(ctx, forDuration(o.phase))
	if err := errors.Join(err, n.mrctl(ctx, "cluster", "sealing", "--resume")); err != nil {
		return err
	}

	// The backlog of the pause lets sealing start with the phase.
	firstBacklog, err := n.metric(ctx, backlogMetric)
	if err != nil {
		return err
	}

	running, err := l.run(ctx, goOn())
	backlog, metricErr := n.metric(ctx, backlogMetric)
	if err := errors.Join(err, metricErr); err != nil {
		return err
	}

	addNumber(t, "MB/s while paused", paused.rate())
	addNumber(t, "MB/s while sealing", running.rate())
	addNumber(t, "Produce p99 while paused, ms", paused.p99Millis())
	addNumber(t, "Produce p99 while sealing, ms", running.p99Millis())
	addNumber(t, "Duration of the phase with sealing, s", running.elapsed.Seconds())
	addNumber(t, "Backlog at its start, MB", firstBacklog/1e6)
	addNumber(t, "Backlog at its end, MB", backlog/1e6)
	if l.bytesPerSecond == 0 {
		return nil
	}

	err = n.sealEverything(ctx)
	after, statsErr := n.volume.Stats()
	addNumber(t, "Records, MB", l.topic.megabytes())
	addNumber(t, "Bytes written to the device per byte",
		float64(after.WrittenBytes-before.WrittenBytes)/1e6/l.topic.megabytes())
	return errors.Join(err, statsErr)
}

func (o *options) sealingPhase() func(int64) bool { return forDuration(sealingPhases * o.phase) }

// countReads adds the disk reads per MB, and the speed, of reading uncached data.
func countReads(v *cloudvolume.Volume, t *harness.Table, name string, read func() (bytes int64, err error)) error {
	if err := v.EvictCache(); err != nil {
		return err
	}

	before, err := v.Stats()
	began := time.Now()
	bytes, readErr := read()
	elapsed := time.Since(began)
	after, statsErr := v.Stats()

	addNumber(t, name+", reads per MB", float64(after.Reads-before.Reads)*1e6/float64(bytes))
	addNumber(t, name+", MB/s", float64(bytes)/1e6/elapsed.Seconds())
	return errors.Join(err, readErr, statsErr)
}

// replaySome reads some partitions one after another, from all over the topic.
func replaySome(ctx context.Context, broker string, records *topic, count int) (total int64, err error) {
	for i := 0; i < count && err == nil; i++ {
		p := 1 + i*(len(records.ends)/count)
		var bytes int64
		bytes, err = records.replay(ctx, broker, p, p+1)
		total += bytes
	}
	return total, err
}

func measureSealedData(ctx context.Context, n *node, records *topic, replayed int, t *harness.Table) error {
	keys, err := n.countIndexKeys(ctx)
	if err != nil {
		return err
	}

	addNumber(t, "Index keys per MB", float64(keys.Total)/records.megabytes())
	addNumber(t, "The same without each partition's newest rows", float64(keys.Total-keys.Rows)/records.megabytes())
	addNumber(t, "Those rows per partition", float64(keys.Rows)/float64(len(records.ends)))
	return countReads(n.volume, t, "Replay",
		func() (int64, error) { return replaySome(ctx, n.broker, records, replayed) })
}

func measureFewPartitions(ctx context.Context, o *options, t *harness.Table) error {
	return withNode(ctx, o, true, nil, func(n *node) error {
		records, err := createTopic(ctx, n.broker, "records", fewPartitions, smallValueBytes)
		if err != nil {
			return err
		}

		l := load{n.broker, records, 1, fewPartitions, pacedInFlight, 20e6}
		if err := comparePhases(ctx, o, n, l, o.sealingPhase, t); err != nil {
			return err
		}
		if err := measureSealedData(ctx, n, records, replayedPartitions, t); err != nil {
			return err
		}

		err = n.Start(2)
		if err == nil {
			err = harness.Retry(ctx,
				func() error { return n.mrctl(ctx, "partition", "move", "records", "2", "--to", "2") })
		}
		if err != nil {
			return err
		}

		return countReads(n.volume, t, "Replica move", func() (int64, error) {
			return records.ends[0] * records.batchBytes(), n.mrctl(ctx, "partition", "move", "records", "0", "--to",
				"2")
		})
	})
}

func measureManyPartitions(ctx context.Context, o *options, t *harness.Table) error {
	return withNode(ctx, o, true, nil, func(n *node) error {
		records, err := createTopic(ctx, n.broker, "records", manyPartitions, smallValueBytes)
		if err != nil {
			return err
		}

		var calls atomic.Int64
		untilLastSegment := func(int64) bool {
			if calls.Add(1)%100 != 0 {
				return true
			}
			info, err := os.Stat(filepath.Join(n.DataDir(1), "journal", lastMergedSegment))
			return err != nil || info.Size() < 8<<20
		}

		l := load{n.broker, records, 1, fewPartitions, pacedInFlight, 10e6}
		if err := comparePhases(ctx, o, n, l, func() func(int64) bool { return untilLastSegment }, t); err != nil {
			return err
		}
		return measureSealedData(ctx, n, records, 10*replayedPartitions, t)
	})
}

func measureLargeEntries(ctx context.Context, o *options, t *harness.Table) error {
	return withNode(ctx, o, true, nil, func(n *node) error {
		records, err := createTopic(ctx, n.broker, "records", fewPartitions, largeValueBytes)
		if err != nil {
			return err
		}

		l := load{n.broker, records, 1, 1, pacedInFlight, 20e6}
		return comparePhases(ctx, o, n, l, func() func(int64) bool { return forDuration(o.phase) }, t)
	})
}

func measureSaturation(ctx context.Context, o *options, t *harness.Table) error {
	return withNode(ctx, o, true, nil, func(n *node) error {
		records, err := createTopic(ctx, n.broker, "records", 16*fewPartitions, saturatingValueBytes)
		if err != nil {
			return err
		}

		l := load{n.broker, records, 16, fewPartitions, 1, 0}
		return comparePhases(ctx, o, n, l, func() func(int64) bool { return forDuration(o.phase) }, t)
	})
}

// measureKafkaReplay writes the records of measureFewPartitions to one Kafka broker.
func measureKafkaReplay(ctx context.Context, o *options, t *harness.Table) error {
	return withDir(func(dir string, port int) error {
		broker := fmt.Sprint("127.0.0.1:", port)
		kafka := apachekafka.Servers{
			JARDir: harness.KafkaJARDir(o.binDir), Dir: dir, DataDir: filepath.Join(dir, "data"),
			BrokerAddrs: []string{broker}, ControllerAddrs: []string{fmt.Sprint("127.0.0.1:", port+1)},
		}

		return withVolume(kafka.DataDir, func(v *cloudvolume.Volume) (err error) {
			if err := kafka.Format(ctx); err != nil {
				return err
			}

			server, err := kafka.Start(0, filepath.Join(dir, "kafka.log"))
			if err != nil {
				return err
			}
			defer func() {
				_, killErr := server.Kill()
				err = errors.Join(err, killErr)
			}()

			records, err := createTopic(ctx, broker, "records", fewPartitions, smallValueBytes)
			if err != nil {
				return err
			}

			bytes := 20e6 * (1 + sealingPhases) * o.phase.Seconds()
			if _, err := (load{broker, records, 1, fewPartitions, 4, 0}).run(ctx, forBytes(bytes)); err != nil {
				return err
			}

			addNumber(t, "Records, MB", records.megabytes())
			return countReads(v, t, "Replay", func() (int64, error) {
				return replaySome(ctx, broker, records, replayedPartitions)
			})
		})
	})
}
