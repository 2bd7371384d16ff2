package compaction

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const fetchBytesMax = 1 << 20

// lastVersion returns the version that was last written for a key, or 0 if there is none.
func (t *topic) lastVersion(key uint64) uint64 {
	count := uint64(len(t.producers))
	return t.producers[key%count].lastVersionByKey[key/count]
}

// scan reads a partition from the given offset, and calls visit for each record whose key is not
// dummyRecordKey. If visit returns false, scan stops and returns that record's offset. The result
// atEnd is true if scan has reached the end of the partition.
func (t *topic) scan(
	ctx context.Context, partition int32, offset int64, visit func(key, version uint64) bool,
) (stoppedAt int64, atEnd bool, err error) {
	leader, err := t.leader(ctx, partition)
	if err != nil {
		return 0, false, err
	}

	for {
		fetched, next, err := t.fetch(ctx, &leader, partition, offset)
		if err != nil {
			return 0, false, fmt.Errorf("reading partition %d of topic %s at offset %d: %w",
				partition, t.name, offset, err)
		}

		for _, r := range fetched.Records {
			if len(r.Key) != keyBytes || len(r.Value) != recordBytes-keyBytes {
				return 0, false, fmt.Errorf("the record at offset %d of partition %d has the wrong size",
					r.Offset, partition)
			}

			switch key := binary.BigEndian.Uint64(r.Key); {
			case key == dummyRecordKey:
			case key >= uint64(t.keyCount):
				return 0, false, fmt.Errorf("the record at offset %d of partition %d has a key that was never written",
					r.Offset, partition)
			case !visit(key, binary.BigEndian.Uint64(r.Value)):
				return r.Offset, false, nil
			}
		}

		offset = next
		if offset >= fetched.HighWatermark {
			return offset, true, nil
		}
	}
}

// fetch sends a Fetch request to the broker whose ID is in *leader. After a failure, it looks up
// the partition's leader again and updates *leader.
func (t *topic) fetch(
	ctx context.Context, leader *int, partition int32, offset int64,
) (fetched kgo.FetchPartition, next int64, err error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = fetchBytesMax

	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis = 500
	req.MinBytes = 1
	req.MaxBytes = fetchBytesMax
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      t.name,
		TopicID:    t.id,
		Partitions: []kmsg.FetchRequestTopicPartition{p},
	}}

	attempts := 0
	err = harness.Retry(ctx, func() (err error) {
		attempts++
		if attempts > 1 {
			*leader, err = t.leader(ctx, partition)
			if err != nil {
				return err
			}
		}

		resp, err := req.RequestWith(ctx, t.admin.Broker(*leader))
		if err != nil {
			return err
		}
		if len(resp.Topics) == 0 {
			return fmt.Errorf("the response has no topic, and error code %d", resp.ErrorCode)
		}

		opts := kgo.ProcessFetchPartitionOpts{Offset: offset, Topic: t.name, Partition: partition}
		fetched, next = kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if fetched.Err == nil && next <= offset {
			return fmt.Errorf("the response has no records, and high watermark %d", fetched.HighWatermark)
		}
		return fetched.Err
	})
	return fetched, next, err
}

// awaitFullyCompacted polls until compaction has removed every record that has a later record with
// the same key. A poll stops at the first such record, and the next poll resumes there, so the
// servers send each remaining record only once.
func (t *topic) awaitFullyCompacted(ctx context.Context) error {
	isLive := func(key, version uint64) bool { return version == t.lastVersion(key) }
	for partition := range int32(t.partitions) {
		for offset := int64(0); ; {
			stoppedAt, atEnd, err := t.scan(ctx, partition, offset, isLive)
			if err != nil {
				return err
			}
			if atEnd {
				break
			}
			if err := harness.Sleep(ctx, 2*samplePeriod); err != nil {
				return err
			}
			offset = stoppedAt
		}
	}
	return nil
}

// verify reads the whole topic, checks that every key has its last value, and returns the number
// of records.
func (t *topic) verify(ctx context.Context) (records int, err error) {
	versions := make([]uint64, t.keyCount)
	for partition := range int32(t.partitions) {
		_, _, err := t.scan(ctx, partition, 0, func(key, version uint64) bool {
			versions[key] = version
			records++
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return records, t.checkVersions(versions)
}

func (t *topic) checkVersions(versionsByKey []uint64) error {
	for key, got := range versionsByKey {
		if want := t.lastVersion(uint64(key)); got != want {
			return fmt.Errorf("key %d of topic %s has version %d, but its last version is %d (0 means no record)",
				key, t.name, got, want)
		}
	}
	return nil
}
