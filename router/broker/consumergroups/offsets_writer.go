package consumergroups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker/offsetrecords"
)

// offsetsBatchBytesTarget is the size at which a batch for the offsets topic is appended.
const offsetsBatchBytesTarget = 256 << 10

// OffsetsLog is one partition of the offsets topic, on any node.
type OffsetsLog interface {
	// Read passes every batch to visit, and returns the linearizable end offset.
	Read(ctx context.Context, visit func(batch []byte) error) (end int64, err error)
	// Append stores a batch if the partition ends at expectedOffset.
	Append(ctx context.Context, expectedOffset int64, batch []byte) error
}

// topicNameFunc returns the name of a topic, or "" if the topic is deleted or unknown.
type topicNameFunc func(id uint64) string

// offsetsWriter keeps one partition of the offsets topic equal to the state of its coordinator.
//
// Every append requires the end offset that the writer knows, and any error makes it reconcile. To
// reconcile, it reads the partition, then has the coordinator confirm its leadership, and then writes
// at least once. Its values are therefore no older than those it has read, and the pending appends of
// a deposed leader fail.
type offsetsWriter struct {
	log          OffsetsLog
	fetchChanges func(context.Context, coordinator.ChangesMode) (coordinator.ChangesPage, error)

	// valueHashes holds the hash of the last value of each key in the partition, without the deleted
	// keys. It is nil while the writer has to reconcile.
	valueHashes map[string]uint64
	endOffset   int64
	// topicNames holds the names with which the published records were built, by topic ID.
	topicNames map[uint64]string

	batch      []recordbatch.Record
	batchBytes int
}

// publish appends the changes since its last call. topicName must not change during the call.
func (w *offsetsWriter) publish(ctx context.Context, topicName topicNameFunc) error {
	var err error
	switch {
	case w.valueHashes == nil:
		err = w.reconcile(ctx, topicName)
	case w.hasOutdatedName(topicName):
		err = w.publishRound(ctx, coordinator.ListAllKeys, topicName)
	default:
		err = w.publishRound(ctx, coordinator.ContinueTracking, topicName)
	}

	if errors.Is(err, coordinator.ErrChangesLost) {
		err = w.reconcile(ctx, topicName)
	}
	if err != nil {
		w.valueHashes = nil
	}
	return err
}

// hasOutdatedName reports whether a topic with committed offsets has been deleted or undeleted.
func (w *offsetsWriter) hasOutdatedName(topicName topicNameFunc) bool {
	for id, name := range w.topicNames {
		if topicName(id) != name {
			return true
		}
	}
	return false
}

func (w *offsetsWriter) reconcile(ctx context.Context, topicName topicNameFunc) error {
	w.valueHashes = map[string]uint64{}
	end, err := w.log.Read(ctx, func(batch []byte) error {
		records, err := recordbatch.Decode(batch)
		for _, r := range records {
			w.rememberValue(r.Key, r.Value)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("read the partition: %w", err)
	}

	w.endOffset = end
	if err := w.publishRound(ctx, coordinator.BeginTracking, topicName); err != nil {
		return err
	}
	if w.endOffset > end {
		return nil
	}

	// Nothing differed, but the previous leader may still be about to append an outdated value.
	// A tombstone for the empty name, which no group has, makes that append fail. A skipped offset would
	// too, but kminion waits for a record at the last offset.
	key, _ := offsetrecords.Encode(coordinator.Change{}, "")
	w.batch = []recordbatch.Record{{Key: key, TimestampMillis: time.Now().UnixMilli()}}
	return w.flush(ctx)
}

// publishRound appends the values of one round that differ from the partition's. If the round lists
// all keys, it also appends tombstones for the partition's other keys.
func (w *offsetsWriter) publishRound(ctx context.Context, mode coordinator.ChangesMode, topicName topicNameFunc) error {
	w.batch, w.batchBytes = nil, 0

	var unlisted map[string]uint64
	if mode != coordinator.ContinueTracking {
		unlisted = maps.Clone(w.valueHashes)
		w.topicNames = map[uint64]string{}
	}

	for hasMore := true; hasMore; mode = coordinator.ContinueTracking {
		page, err := w.fetchChanges(ctx, mode)
		if err != nil {
			return fmt.Errorf("list the coordinator's changes: %w", err)
		}
		hasMore = page.HasMore

		for _, change := range page.Changes {
			var topic string
			if !change.IsGroup() {
				topic = topicName(change.TopicID)
				w.topicNames[change.TopicID] = topic
				if topic == "" {
					continue
				}
			}

			key, value := offsetrecords.Encode(change, topic)
			delete(unlisted, string(key))
			if err := w.put(ctx, key, value); err != nil {
				return err
			}
		}
	}

	for key := range unlisted {
		if err := w.put(ctx, []byte(key), nil); err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

// put adds a record to the batch, unless the key already has that value. A nil value is a tombstone.
func (w *offsetsWriter) put(ctx context.Context, key, value []byte) error {
	hash, exists := w.valueHashes[string(key)]
	if value == nil && !exists || value != nil && exists && hash == xxhash.Sum64(value) {
		return nil
	}

	w.rememberValue(key, value)
	record := recordbatch.Record{Key: key, Value: value, TimestampMillis: time.Now().UnixMilli()}
	w.batch = append(w.batch, record)
	w.batchBytes += record.EncodedBytesMax()
	if w.batchBytes < offsetsBatchBytesTarget {
		return nil
	}
	return w.flush(ctx)
}

func (w *offsetsWriter) rememberValue(key, value []byte) {
	if value == nil {
		delete(w.valueHashes, string(key))
	} else {
		w.valueHashes[string(key)] = xxhash.Sum64(value)
	}
}

func (w *offsetsWriter) flush(ctx context.Context) error {
	if len(w.batch) == 0 {
		return nil
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, w.batch)
	if err == nil {
		err = w.log.Append(ctx, w.endOffset, batch)
	}
	if err != nil {
		return fmt.Errorf("append to the partition: %w", err)
	}

	w.endOffset += int64(len(w.batch))
	w.batch, w.batchBytes = nil, 0
	return nil
}
