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
)

var filler = func() []byte {
	b := make([]byte, 2*fillerBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

// topic has one record per batch, whose value follows from its partition and offset.
type topic struct {
	name       string
	valueBytes int
	ends       []int64 // by partition
}

func createTopic(
	ctx context.Context, broker, name string, partitions, valueBytes int, settings ...string,
) (*topic, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		return nil, err
	}
	defer client.Close()

	spec := kmsg.NewCreateTopicsRequestTopic()
	spec.Topic, spec.NumPartitions, spec.ReplicationFactor = name, int32(partitions), 1
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = harness.RequestTimeoutMillis, []kmsg.CreateTopicsRequestTopic{spec}
	err = harness.Retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	if err != nil {
		return nil, err
	}

	t := &topic{name, valueBytes, make([]int64, partitions)}
	return t, t.produceFirstRecords(ctx, broker)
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
		records = append(records, &kgo.Record{Topic: t.name, Partition: int32(p), Value: t.appendValue(nil, p, 0)})
		t.ends[p] = 1
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func (t *topic) appendValue(dst []byte, partition int, offset int64) []byte {
	id := uint64(partition)<<40 | uint64(offset)
	return append(binary.BigEndian.AppendUint64(dst, id), filler[id*7919%fillerBytes:][:t.valueBytes-8]...)
}

// replay reads and verifies all records of the partitions in [first, end), and returns the size of
// their batches.
func (t *topic) replay(ctx context.Context, broker string, first, end int) (batchBytes int64, err error) {
	starts := map[int32]kgo.Offset{}
	left := int64(0)
	for p := first; p < end; p++ {
		starts[int32(p)] = kgo.NewOffset().At(0)
		left += t.ends[p]
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.FetchMaxBytes(16<<20),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.name: starts}))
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
			want = t.appendValue(want[:0], int(r.Partition), next[r.Partition])
			if r.Offset != next[r.Partition] || !bytes.Equal(r.Value, want) {
				return 0, fmt.Errorf("%s/%d has a wrong record at offset %d", t.name, r.Partition, next[r.Partition])
			}
			next[r.Partition]++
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
