package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// batchValidator checks record batches against the limits of the node and the topic.
type batchValidator struct {
	cfg     *request.Config
	backend request.Backend
	codecs  *codecQueue
}

// validatedBatch is a record batch that has passed validation, so consumers will be able to parse
// it.
type validatedBatch struct {
	bytesAsSent       []byte
	codec             recordbatch.Codec // the codec of bytesAsSent
	decompressedBytes []byte            // the uncompressed batch; equals bytesAsSent if it was sent uncompressed
	header            recordbatch.Info  // the parsed header of the decompressed batch
	// keepsOriginalOffsets stores the records at the offsets that the client sent, instead of
	// assigning new ones. Restoring a backup uses this.
	keepsOriginalOffsets bool
	baseOffsetAsSent     raftcore.Offset
}

// validateAppendItem returns the validated record batch of an append. If the item has a list of
// records instead of a batch, it encodes them first.
func (s *batchValidator) validateAppendItem(
	ctx context.Context, it *multiraftv1.AppendItem, rules *settings.AppendRules,
) (b validatedBatch, err error) {
	switch c := it.GetContent().(type) {
	case *multiraftv1.AppendItem_Batch:
		b.bytesAsSent = c.Batch
		if it.GetKeepOffsets() {
			// Work on a copy, so that the item keeps its original base offset in case it is
			// forwarded.
			b.bytesAsSent = slices.Clone(c.Batch)
		}
	case *multiraftv1.AppendItem_Records:
		b.bytesAsSent, err = encodeRecords(c.Records.GetRecords(), time.Now().UnixMilli())
		if err != nil {
			return b, s.annotateSizeError(err, rules)
		}
	default:
		return b, reason.InvalidField("content", "the append request has no data: set the batch or records field")
	}

	b.keepsOriginalOffsets = it.GetKeepOffsets()
	if info, err := recordbatch.ParseStoredHeader(b.bytesAsSent); err == nil {
		b.codec = recordbatch.Codec(info.Compression)
		b.baseOffsetAsSent = raftcore.Offset(info.BaseOffset)
		// Clear the base offset that the client sent. The checks that follow number the records
		// from 0.
		recordbatch.SetBase(b.bytesAsSent, 0, 0)
	}

	if b.codec == recordbatch.Plain {
		b.decompressedBytes = b.bytesAsSent
		err = b.validateRecords(s.sizeLimits(rules).Limits)
	} else {
		err = s.decompressAndValidate(ctx, &b, rules)
	}

	if err != nil {
		return b, s.annotateSizeError(err, rules)
	}

	recordbatch.SetMaxTimestamp(b.bytesAsSent, b.header.MaxTimestamp)
	recordbatch.SetMaxTimestamp(b.decompressedBytes, b.header.MaxTimestamp)
	return b, nil
}

// prepareForForwarding checks and converts an item that this node forwards to the leader.
func (s *batchValidator) prepareForForwarding(ctx context.Context, it *multiraftv1.AppendItem) error {
	if err := cmp.Or(s.checkExpectedOffset(it), s.checkAppendTime(it), s.checkOffsetsTopicWriter(ctx, it)); err != nil {
		return err
	}
	return s.encodeRecordsForForwarding(it)
}

// encodeRecordsForForwarding replaces an item's list of records with the equivalent record batch,
// before the item is forwarded to the leader.
//
// The leader limits the number of protobuf elements in a message from another node. Each record of
// a list counts as one element, but a whole batch counts only once. Without this step, the leader
// could reject a forwarded list that it would accept directly from a client.
func (s *batchValidator) encodeRecordsForForwarding(it *multiraftv1.AppendItem) error {
	list, ok := it.GetContent().(*multiraftv1.AppendItem_Records)
	if !ok {
		return nil
	}

	batch, err := encodeRecords(list.Records.GetRecords(), time.Now().UnixMilli())
	rules := s.topicAppendSettings(it.GetTopicId())
	limits := s.sizeLimits(&rules)
	if err == nil && len(batch) <= max(s.cfg.BatchBytesMax, limits.BatchBytesMax) {
		it.Content = &multiraftv1.AppendItem_Batch{Batch: batch}
		return nil
	}

	// Do not forward a batch that is invalid or too large, because it may not fit in a message.
	// Return the error that the leader would have returned.
	if err == nil {
		_, err = recordbatch.Validate(batch, limits.Limits)
	}
	return s.annotateSizeError(err, &rules)
}

// validateRecords validates the records in b.decompressed, and stores the parsed batch header in
// b.header.
func (b *validatedBatch) validateRecords(lim recordbatch.Limits) (err error) {
	h, headerErr := recordbatch.ParseStoredHeader(b.decompressedBytes)
	if b.keepsOriginalOffsets || headerErr == nil && h.Transactional && !h.HasGaps() {
		b.header, err = recordbatch.ValidateStored(b.decompressedBytes, lim)
	} else {
		b.header, err = recordbatch.Validate(b.decompressedBytes, lim)
	}
	return err
}

// decompressAndValidate validates the compressed batch b.bytesAsSent, and sets b.decompressed and
// b.header.
//
// Even a batch that will be stored compressed must be decompressed here, to verify the record count
// in its header. Offsets are assigned from that count, and a wrong count would block every reader.
func (s *batchValidator) decompressAndValidate(
	ctx context.Context, b *validatedBatch, rules *settings.AppendRules,
) (err error) {
	limits := s.sizeLimits(rules)
	if len(b.bytesAsSent) > limits.BatchBytesMax {
		return recordbatch.ErrBatchTooLarge
	}

	b.decompressedBytes, err = s.codecs.decompress(ctx, b.bytesAsSent, recordbatch.InflateStrictUpTo,
		limits.decompressedBytesMax)
	if errors.Is(err, recordbatch.ErrBatchTooLarge) {
		return decompressedSizeError{err}
	}
	if err != nil {
		return err
	}

	err = b.validateRecords(recordbatch.Limits{
		RecordBytesMax: min(limits.RecordBytesMax, rules.DecompressedRecordBytesMax),
		BatchBytesMax:  limits.decompressedBytesMax,
	})
	if errors.Is(err, recordbatch.ErrRecordTooLarge) && rules.DecompressedRecordBytesMax < limits.RecordBytesMax {
		// Return InvalidBatch instead of a size error, as Kafka does for this limit. After a size
		// error, producers would split the batch and retry.
		return reason.Errorf(reason.InvalidBatch, "%v; the topic's %s sets this limit",
			err, topicsetting.MaxDecompressedMessageBytes)
	}

	return err
}

func encodeRecords(list []*multiraftv1.Record, nowMillis int64) ([]byte, error) {
	if len(list) == 0 {
		return nil, reason.InvalidField("records", "the append request must contain at least one record")
	}

	records := make([]recordbatch.Record, len(list))
	for i, r := range list {
		records[i] = recordbatch.Record{Key: r.GetKey(), Value: r.GetValue(), TimestampMillis: r.GetTimestampMs()}
		if r.Key != nil && records[i].Key == nil {
			records[i].Key = []byte{}
		}
		if r.Value != nil && records[i].Value == nil {
			records[i].Value = []byte{}
		}
		if records[i].TimestampMillis == 0 {
			records[i].TimestampMillis = nowMillis
		}

		for _, h := range r.GetHeaders() {
			records[i].Headers = append(records[i].Headers, recordbatch.Header{Key: h.GetKey(), Value: h.GetValue()})
		}
	}

	return recordbatch.Encode(nil, recordbatch.None, records)
}

// setProducerFromBatch copies the producer ID and epoch from a batch's header into w. w is nil if
// the append is not part of a transaction.
//
// It rejects a control batch, a transactional batch outside a transaction, and a non-transactional
// batch inside a transaction.
func setProducerFromBatch(w *transaction.Writer, b *validatedBatch) error {
	switch {
	case b.header.Control:
		return reason.Errorf(reason.InvalidBatch, "the batch is a control batch, which only the server can write")
	case b.header.Transactional && (w == nil || b.keepsOriginalOffsets):
		return reason.Errorf(reason.InvalidBatch,
			"the batch has the transactional flag, but the append is not part of a transaction")
	case w == nil:
		return nil
	case !b.header.Transactional:
		return reason.Errorf(reason.InvalidBatch,
			"the append is part of a transaction, but its batch does not have the transactional flag")
	}

	w.Producer = transaction.Producer{ID: b.header.ProducerID, Epoch: b.header.Epoch}
	return nil
}
