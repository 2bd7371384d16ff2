package sealing

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// smallValueBytes makes a batch of about 1 KB.
	smallValueBytes = 950
	fillerBytes     = 1 << 20
	pollTimeout     = time.Minute
	// partitionsMax is the node's limit for one topic.
	partitionsMax = 1000
)

var filler = func() []byte {
	b := make([]byte, 2*fillerBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

// topic has one record per batch, whose value follows from its partition and offset. With more than
// partitionsMax partitions, it stands for several topics on the broker.
type topic struct {
	name       string
	valueBytes int
	ends       []int64 // by partition
}

// locate returns the broker's topic and partition for partition p.
func (t *topic) locate(p int) (name string, partition int32) {
	if p < partitionsMax {
		return t.name, int32(p)
	}
	return fmt.Sprint(t.name, "-", p/partitionsMax), int32(p % partitionsMax)
}

func createTopic(
	ctx context.Context, broker, name string, partitions, valueBytes int, settings ...string,
) (*topic, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		return nil, err
	}
	defer client.Close()

	t := &topic{name, valueBytes, make([]int64, partitions)}
	for first := 0; first < partitions; first += partitionsMax {
		name, _ := t.locate(first)
		if err := requestTopic(ctx, client, name, min(partitions-first, partitionsMax), settings); err != nil {
			return nil, err
		}
	}
	return t, t.produceFirstRecords(ctx, broker)
}

func requestTopic(ctx context.Context, client *kgo.Client, name string, partitions int, settings []string) error {
	spec := kmsg.NewCreateTopicsRequestTopic()
	spec.Topic, spec.NumPartitions, spec.ReplicationFactor = name, int32(partitions), 1
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = harness.RequestTimeoutMillis, []kmsg.CreateTopicsRequestTopic{spec}
	return harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
}

// produceFirstRecords retries until every partition has a leader, which the load itself does not.
func (t *topic) produceFirstRecords(ctx context.Context, broker string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()

	var records []*kgo.Record
	for p := range t.ends {
		name, partition := t.locate(p)
		records = append(records, &kgo.Record{Topic: name, Partition: partition, Value: t.appendValue(nil, p, 0)})
		t.ends[p] = 1
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func (t *topic) appendValue(dst []byte, partition int, offset int64) []byte {
	id := uint64(partition)<<40 | uint64(offset)
	return append(binary.BigEndian.AppendUint64(dst, id), filler[id*7919%fillerBytes:][:t.valueBytes-8]...)
}

// replay reads and verifies all records of the partitions in [first, end), and returns the size of
// their batches. They must be in one topic of the broker.
func (t *topic) replay(ctx context.Context, broker string, first, end int) (batchBytes int64, err error) {
	starts := map[int32]kgo.Offset{}
	left := int64(0)
	name, firstPartition := t.locate(first)
	base := first - int(firstPartition)
	for p := first; p < end; p++ {
		starts[int32(p-base)] = kgo.NewOffset().At(0)
		left += t.ends[p]
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.FetchMaxBytes(16<<20),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: starts}))
	if err != nil {
		return 0, err
	}
	defer client.Close()

	batchBytes = left * t.batchBytes()
	next := make([]int64, len(t.ends))
	var want []byte
	for left > 0 {
		pollCtx, cancel := context.WithTimeout(ctx, pollTimeout)
		fetches := client.PollFetches(pollCtx)
		cancel()
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("reading %s with %d records left: %w", t.name, left, err)
		}

		for r := range fetches.RecordsAll() {
			p := base + int(r.Partition)
			want = t.appendValue(want[:0], p, next[p])
			if r.Offset != next[p] || !bytes.Equal(r.Value, want) {
				return 0, fmt.Errorf("%s/%d has a wrong record at offset %d", name, r.Partition, next[p])
			}
			next[p]++
			left--
		}
	}
	return batchBytes, nil
}

func (t *topic) batchBytes() int64 { return int64(len(t.appendBatch(nil, 0, 0))) }

func (t *topic) records() (total int64) {
	for end := range slices.Values(t.ends) {
		total += end
	}
	return total
}

func (t *topic) megabytes() float64 { return float64(t.records()*t.batchBytes()) / 1e6 }
