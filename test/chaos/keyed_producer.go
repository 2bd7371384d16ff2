package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keyedRecordBytes = 8 << 10
	// keyedWritesPerKey is how many consecutive records share a key. Live records are then spread
	// over the whole backlog, so compaction cannot free any part of it without writing.
	keyedWritesPerKey = 3
)

// keyedProducer writes to a compacted topic, and remembers the latest acknowledged value of each
// key. It is not safe for concurrent use.
type keyedProducer struct {
	client           *kgo.Client
	topic            string
	partitions, keys int

	sentRecords           int
	latestByKey           map[string]int // the number of each key's latest record
	lastOffsetByPartition map[int32]int64
	longestWait           time.Duration
}

func newKeyedProducer(addrs []string, topic string, partitions, keys int) (*keyedProducer, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return nil, fmt.Errorf("creating a Kafka client: %w", err)
	}

	return &keyedProducer{
		client: client, topic: topic, partitions: partitions, keys: keys,
		latestByKey: map[string]int{}, lastOffsetByPartition: map[int32]int64{},
	}, nil
}

func keyedValue(n int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(n)), keyedRecordBytes/8)
}

// send writes the next count records, and waits for their acknowledgments.
func (p *keyedProducer) send(ctx context.Context, count int) error {
	var records []*kgo.Record
	for n := p.sentRecords; n < p.sentRecords+count; n++ {
		key := n / keyedWritesPerKey % p.keys
		r := &kgo.Record{Partition: int32(key % p.partitions), Key: []byte(strconv.Itoa(key)), Value: keyedValue(n)}
		records = append(records, r)
	}

	began := time.Now()
	if err := p.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return fmt.Errorf("producing to topic %s: %w", p.topic, err)
	}

	p.longestWait = max(p.longestWait, time.Since(began))

	for _, r := range records {
		p.latestByKey[string(r.Key)] = p.sentRecords
		p.lastOffsetByPartition[r.Partition] = r.Offset
		p.sentRecords++
	}
	return nil
}

// verify reads the topic, and checks that each key ends with its latest acknowledged value. It
// returns the number of records that it has read.
func (p *keyedProducer) verify(ctx context.Context) (read int, err error) {
	p.client.AddConsumeTopics(p.topic)
	unfinished := maps.Clone(p.lastOffsetByPartition)
	isCurrent := map[string]bool{}

	for len(unfinished) > 0 {
		fetches := p.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("reading topic %s up to the offsets %v: %w", p.topic, unfinished, err)
		}

		for r := range fetches.RecordsAll() {
			read++
			isCurrent[string(r.Key)] = bytes.Equal(r.Value, keyedValue(p.latestByKey[string(r.Key)]))
			if r.Offset >= unfinished[r.Partition] {
				delete(unfinished, r.Partition)
			}
		}
	}

	for key, n := range p.latestByKey {
		if !isCurrent[key] {
			return 0, fmt.Errorf("key %s of topic %s does not end with its acknowledged record %d", key, p.topic, n)
		}
	}
	return read, nil
}
