package tiering

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// topic has one replica, and records of recordBytes.
type topic struct {
	name                string
	partitions, records int
	settings            string // further flags of mrctl topic alter
}

func (t topic) megabytes() float64 { return float64(t.records) * recordBytes / 1e6 }

// produce creates the topic without tiering, and divides its records evenly among the partitions.
func (b *benchmark) produce(ctx context.Context, t topic) error {
	if _, err := b.mrctl(ctx, fmt.Sprint("topic create ", t.name, " --replicas 1 --partitions ",
		t.partitions)); err != nil {
		return err
	}

	client, err := b.Connect(kgo.DefaultProduceTopic(t.name), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(128<<10))
	if err != nil {
		return err
	}
	defer client.Close()

	produced, value := kgo.AbortingFirstErrPromise(client), randomValue()
	for range t.records {
		client.Produce(ctx, kgo.SliceRecord(value), produced.Promise())
	}
	return produced.Err()
}

var remoteEndPattern = regexp.MustCompile(`"remote_end":(\d+)`)

// moveToBucket turns tiering on, and returns the time from the first upload until all records are remote.
func (b *benchmark) moveToBucket(ctx context.Context, t topic) (time.Duration, error) {
	uploadsBefore := b.store.uploads.Load()
	_, err := b.mrctl(ctx, "topic alter "+t.name+" --local-retention 1s --config segment.ms=5000 "+t.settings)

	var began time.Time
	for remote := 0; remote < t.records && err == nil; {
		if b.store.uploads.Load() == uploadsBefore {
			began = time.Now()
		}

		var out string
		if err = harness.Sleep(ctx, 250*time.Millisecond); err == nil {
			out, err = b.mrctl(ctx, "topic describe "+t.name+" -o json")
		}
		if err == nil {
			remote, err = sumOfMatches(remoteEndPattern, out)
		}
	}
	return time.Since(began), err
}

func sumOfMatches(pattern *regexp.Regexp, text string) (sum int, err error) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		n, err := strconv.Atoi(match[1])
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// replay consumes the whole topic, at most at the given rate unless that is 0. It returns the rate in MB/s, and
// the bytes downloaded per byte.
func (b *benchmark) replay(
	ctx context.Context, t topic, megabytesPerSecond float64,
) (rate, downloads float64, err error) {
	client, err := b.Connect(kgo.ConsumeTopics(t.name))
	if err != nil {
		return 0, 0, err
	}
	defer client.Close()

	began, before := time.Now(), b.store.downloadedBytes.Load()
	for read := (topic{}); read.records < t.records && err == nil; {
		fetches := client.PollFetches(ctx)
		read.records += fetches.NumRecords()
		if err = fetches.Err(); err == nil && megabytesPerSecond > 0 {
			due := time.Duration(read.megabytes() / megabytesPerSecond * float64(time.Second))
			err = harness.Sleep(ctx, due-time.Since(began))
		}
	}

	downloaded := float64(b.store.downloadedBytes.Load()-before) / 1e6
	return t.megabytes() / time.Since(began).Seconds(), downloaded / t.megabytes(), err
}
