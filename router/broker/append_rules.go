package broker

import (
	"context"
	"errors"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// recordsPerErrorMax limits how many records of a rejected batch an error identifies.
const recordsPerErrorMax = 100

// applyTopicRules enforces a topic's timestamp, key and compression settings on a validated batch,
// and returns the batch to store. The producer fields and the record count stay the same, so the
// partition still recognizes a retry.
//
// The AppendItem is not modified, because this node may still have to forward it to a new leader.
func (s *Appender) applyTopicRules(
	ctx context.Context, it *multiraftv1.AppendItem, b *validatedBatch, rules *settings.AppendRules,
) ([]byte, error) {
	if err := s.checkTimestamps(ctx, it, b, rules); err != nil {
		return nil, err
	}

	if rules.RequiresKeys {
		if err := checkKeysPresent(b.decompressedBytes); err != nil {
			return nil, err
		}
	}

	if b.keepsOriginalOffsets && (b.baseOffsetAsSent < 0 || b.baseOffsetAsSent > partition.BaseOffsetMax) {
		return nil, reason.Errorf(reason.InvalidBatch,
			"the batch has the base offset %d, but keep_offsets requires one from 0 to %d",
			b.baseOffsetAsSent, int64(partition.BaseOffsetMax))
	}

	return s.validator.convertToTopicCodec(ctx, b, rules, it.GetKeepTimestamps())
}

// authorizeExplicitOffsets returns an error unless the caller may choose the offsets of an append.
func (s *Appender) authorizeExplicitOffsets(ctx context.Context, it *multiraftv1.AppendItem) error {
	if it.GetBatch() == nil {
		return reason.InvalidField("keep_offsets", "requires the batch field, because plain records have no offsets")
	}
	return s.authorizeRestoredBatch(ctx, acl.Alter, it.GetTopicId())
}

// authorizeRestoredBatch checks that the caller may perform the administrative operation op on a
// topic. It writes no audit event if the caller may. A restore from backup runs this check for
// every batch, which would flood the audit log.
func (s *Appender) authorizeRestoredBatch(ctx context.Context, op acl.Operation, topicID uint64) error {
	t, _ := s.deps.Backend.Table().Meta.Topic(topicID)
	if s.deps.Config.Authorizer.Allows(ctx, op, acl.Resource{Kind: acl.Topic, Name: t.GetName()}) {
		return nil
	}
	return request.AuthorizeTopic(ctx, s.deps, op, topicID)
}

// validateWithRestoreExemption exempts a restored batch from max.message.bytes, which may have been
// higher when the backup's records were written, if the caller could also raise that setting.
func (s *Appender) validateWithRestoreExemption(
	ctx context.Context, it *multiraftv1.AppendItem, rules *settings.AppendRules,
) (validatedBatch, error) {
	if !it.GetKeepTimestamps() || !s.validator.allowsLargeBatches() {
		return s.validator.validateAppendItem(ctx, it, rules)
	}

	t, _ := s.deps.Backend.Table().Meta.Topic(it.GetTopicId()) // an unknown topic is nil and has no name
	if s.deps.Config.Authorizer.Allows(ctx, acl.AlterConfigs, acl.Resource{Kind: acl.Topic, Name: t.GetName()}) {
		rules.BatchBytesMax = recordbatch.LargeBatchBytesMax
		return s.validator.validateAppendItem(ctx, it, rules)
	}

	batch, err := s.validator.validateAppendItem(ctx, it, rules)
	if f, ok := errors.AsType[*reason.Error](err); ok &&
		(f.Reason == reason.BatchTooLarge || f.Reason == reason.RecordTooLarge) {
		f.Message += "; a restore may exceed the topic's limit if its user has alter-configs on the topic"
	}
	return batch, err
}

// checkKeysPresent returns an INVALID_BATCH error if a record of an uncompressed batch has no key.
// The batch must have base offset 0.
func checkKeysPresent(batch []byte) error {
	var invalid *reason.Error
	err := recordbatch.Keys(batch, func(r recordbatch.KeyedRecord) bool {
		if r.Key != nil {
			return true
		}
		if invalid == nil {
			invalid = reason.Errorf(reason.InvalidBatch,
				"record %d of the batch has no key, but a compacted topic requires a key in every record", r.Offset)
		}

		invalid.InvalidRecordIndexes = append(invalid.InvalidRecordIndexes, int32(r.Offset))
		return len(invalid.InvalidRecordIndexes) < recordsPerErrorMax
	})

	if invalid != nil {
		return invalid
	}
	return err
}

// checkTimestamps returns an error if the topic does not accept the timestamps or the timestamp
// type of a batch.
func (s *Appender) checkTimestamps(
	ctx context.Context, it *multiraftv1.AppendItem, b *validatedBatch, rules *settings.AppendRules,
) error {
	switch {
	case !b.header.LogAppendTime && !rules.AffectsTimestamps():
		return nil
	case it.GetKeepTimestamps():
		// KeepTimestamps skips the timestamp checks, so it requires the alter-configs permission. A
		// caller with that permission could turn the checks off in the topic's settings anyway.
		return s.authorizeRestoredBatch(ctx, acl.AlterConfigs, it.GetTopicId())
	case b.header.LogAppendTime:
		r := reason.InvalidBatch
		if rules.LogAppendTime {
			r = reason.InvalidTimestamp
		}
		return reason.Errorf(r,
			"the batch attributes have the timestamp type LogAppendTime, but a producer must use CreateTime")
	case rules.LogAppendTime:
		// As in Kafka, skip the timestamp bounds, because the partition replaces the timestamps.
		return nil
	}

	earliest, latest := rules.TimestampRange(time.Now().UnixMilli())
	return checkTimestampRange(b.decompressedBytes, earliest, latest)
}

// checkTimestampRange returns an INVALID_TIMESTAMP error if a record of an uncompressed batch has a
// timestamp outside [earliest, latest]. The batch must have base offset 0. Records without a
// timestamp are accepted.
func checkTimestampRange(batch []byte, earliest, latest int64) error {
	var invalid *reason.Error
	err := recordbatch.Times(batch, func(index, millis int64) bool {
		if millis == recordbatch.NoTimestamp || millis >= earliest && millis <= latest {
			return true
		}

		if invalid == nil && millis < earliest {
			invalid = reason.Errorf(reason.InvalidTimestamp,
				"record %d of the batch has the timestamp %d, which is older than the topic's "+
					"message.timestamp.before.max.ms allows", index, millis)
		} else if invalid == nil {
			invalid = reason.Errorf(reason.InvalidTimestamp,
				"record %d of the batch has the timestamp %d, which is further in the future than the topic's "+
					"message.timestamp.after.max.ms allows", index, millis)
		}

		invalid.InvalidRecordIndexes = append(invalid.InvalidRecordIndexes, int32(index))
		return len(invalid.InvalidRecordIndexes) < recordsPerErrorMax
	})

	if invalid != nil {
		return invalid
	}
	return err
}

// convertToTopicCodec converts a batch to the codec that the topic's compression.type specifies.
//
// If the converted batch exceeds the batch size limit, it is rejected, as in Kafka. In two cases
// the original batch is stored instead:
//   - The original is uncompressed, so compression only made it larger.
//   - The batch is being restored from a backup, so the topic accepted it earlier.
func (s *batchValidator) convertToTopicCodec(
	ctx context.Context, b *validatedBatch, rules *settings.AppendRules, isRestored bool,
) (converted []byte, err error) {
	if !rules.RequiresCodec || rules.Codec == b.codec {
		return b.bytesAsSent, nil
	}

	converted = b.decompressedBytes
	limits := s.sizeLimits(rules)
	if rules.Codec != recordbatch.Plain && fitsCompressedBatchLimits(converted, rules, limits.decompressedBytesMax) {
		converted, err = s.codecs.run(ctx, len(converted), func() ([]byte, error) {
			return recordbatch.CompressUpTo(converted, rules.Codec, rules.CompressionLevel, limits.decompressedBytesMax)
		})
	}

	switch {
	case err != nil || len(converted) <= limits.BatchBytesMax:
		return converted, s.annotateSizeError(err, rules)
	case b.codec == recordbatch.Plain || isRestored:
		return b.bytesAsSent, nil
	}

	return nil, s.annotateSizeError(reason.Errorf(reason.BatchTooLarge,
		"the batch has %d bytes after conversion to the topic's compression.type", len(converted)), rules)
}

// fitsCompressedBatchLimits reports whether a valid, uncompressed batch may be compressed for
// storage. Compressed batches have extra limits on their decompressed size. If a stored batch
// exceeded those limits, it could not be restored from a backup.
func fitsCompressedBatchLimits(batch []byte, rules *settings.AppendRules, bytesMax int) bool {
	if len(batch) <= min(rules.DecompressedRecordBytesMax, bytesMax) {
		return true
	}
	_, err := recordbatch.ValidateStored(batch, recordbatch.Limits{
		RecordBytesMax: rules.DecompressedRecordBytesMax,
		BatchBytesMax:  bytesMax,
	})
	return err == nil
}

// LogAppendTime returns the timestamp that the partition gave to the records of an acknowledged
// append, or recordbatch.NoTimestamp if the records kept their own. The caller passes the receipt
// that Wait returned.
func (a *Appending) LogAppendTime(ctx context.Context, receipt *multiraftv1.Receipt) int64 {
	millis, isAssigned := a.inFlight.stateMachineResult.(partition.LogAppendTime)
	if !isAssigned {
		return recordbatch.NoTimestamp
	}
	if !receipt.GetDuplicate() {
		return int64(millis)
	}

	original, ok, err := a.leaderPartition.appendTimeAt(ctx, raftcore.Offset(receipt.GetFirstOffset()))
	if err != nil || !ok {
		// The batch is already stored, so a failed timestamp lookup must not fail the append.
		return recordbatch.NoTimestamp
	}
	return original
}

// appendTimeAt returns the time at which the record at a committed offset was stored.
func (l *LeaderPartition) appendTimeAt(ctx context.Context, o raftcore.Offset) (millis int64, ok bool, err error) {
	r, err := l.newCursor(ctx)
	if err == nil {
		err = r.awaitReadable(o)
	}

	if err == nil {
		err = r.withRaftEntrySource(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
			millis, ok, err = partition.AppendTimeAtOffset(v, prefix, src, o)
			return err
		})
	}

	return millis, ok, err
}
