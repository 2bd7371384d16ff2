package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const backRetryInterval = 500 * time.Millisecond

// sourceLog reads a source partition from the cut to its end, and then appends to it.
type sourceLog struct {
	p          *backPartition
	start, end int64 // as of the opening
	next       int64 // the offset of the next record to read or write

	fetched      []byte
	decoded      []client.Record
	pending      []client.Record
	pendingBytes int
	// pendingCodec is the codec of the latest pending record that is compressed in this cluster.
	// Producers leave small batches uncompressed, so splitting at each change would cost more.
	pendingCodec recordbatch.Codec
	rejectsZstd  bool
}

func (p *backPartition) openSourceLog(ctx context.Context) (*sourceLog, error) {
	l := &sourceLog{p: p, next: p.cut}
	err := l.withLeader(ctx, func(ctx context.Context, at source.LedPartition) error {
		starts, startErr := p.Source.ListOffsets(ctx, source.LogStart, at)
		ends, endErr := p.Source.ListOffsets(ctx, source.HighWatermark, at)
		l.start = starts[p.TopicPartition]
		l.end = ends[p.TopicPartition]
		return errors.Join(startErr, endErr)
	})

	switch {
	case err != nil:
		return nil, err
	case min(l.end, p.end()) < p.cut:
		return nil, fmt.Errorf("records below the cut at offset %d are lost: the log ends at %d at the source, "+
			"and at %d here", p.cut, l.end, p.end())
	case l.start > p.cut && l.start == l.end:
		return nil, fmt.Errorf("the source has deleted offsets %d to %d, so they cannot be verified; "+
			"copy the remaining records by hand", p.cut, l.end-1)
	}
	return l, nil
}

// withLeader calls f with the partition's current leader, and retries temporary errors.
func (l *sourceLog) withLeader(ctx context.Context, f func(context.Context, source.LedPartition) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*clusters.TemporaryErrorPeriod)
	defer cancel()

	for ageMax := time.Minute; ; ageMax = backRetryInterval {
		at, err := l.locate(ctx, ageMax)
		if err == nil {
			err = f(ctx, at)
		}

		code, isCode := errors.AsType[*kerr.Error](err)
		isFinal := err == nil || isCode && !code.Retriable && code != kerr.FencedLeaderEpoch
		if isFinal || !async.Sleep(ctx, backRetryInterval) {
			return err
		}
	}
}

func (l *sourceLog) locate(ctx context.Context, ageMax time.Duration) (source.LedPartition, error) {
	meta, err := l.p.Source.Metadata(ctx, ageMax)
	if err != nil {
		return source.LedPartition{}, err
	}

	t, err := meta.SourceOf(l.p.parent.MirroredTopic)
	if err != nil {
		return source.LedPartition{}, err
	}
	if int(l.p.Partition) >= len(t.Leaders) {
		return source.LedPartition{}, kerr.UnknownTopicOrPartition
	}
	return t.Partition(int(l.p.Partition)), nil
}

// expect returns an error unless the source's next record is want. It only counts a record that the
// source has deleted: the sequence number of the next batch confirms that count.
func (l *sourceLog) expect(ctx context.Context, want client.Record) error {
	if l.next < l.start {
		l.next++
		return nil
	}

	got, err := l.read(ctx)
	if err == nil && !clusters.IsSameRecord(got, want) {
		return fmt.Errorf("source offset %d differs from offset %d here: %w", got.Offset, want.Offset, errForeignBatch)
	}
	return err
}

func (l *sourceLog) read(ctx context.Context) (client.Record, error) {
	if len(l.decoded) == 0 {
		if err := l.readBatch(ctx); err != nil {
			return client.Record{}, fmt.Errorf("verify source offset %d: %w", l.next, err)
		}
	}

	record := l.decoded[0]
	l.decoded = l.decoded[1:]
	l.next++
	return record, nil
}

// firstBatch returns nil if l.fetched does not start with a complete batch.
func (l *sourceLog) firstBatch() []byte {
	if size, ok := recordbatch.Size(l.fetched); ok && size <= len(l.fetched) {
		return l.fetched[:size]
	}
	return nil
}

func (l *sourceLog) fetch(ctx context.Context, at source.LedPartition) error {
	position := source.FetchPosition{LedPartition: at, Offset: l.next}
	r := l.p.Source.FetchStored(ctx, position, source.PartitionFetchBytesMax)
	l.fetched = r.Batches
	if r.Err == nil && l.firstBatch() == nil {
		return errors.New("the source returns no records; check it for an open transaction")
	}
	return r.Err
}

func (l *sourceLog) readBatch(ctx context.Context) error {
	if l.firstBatch() == nil {
		if err := l.withLeader(ctx, l.fetch); err != nil {
			return err
		}
	}

	batch := l.firstBatch()
	l.fetched = l.fetched[len(batch):]
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return err
	}

	ours := l.p.producerAt(info.BaseOffset)
	if info.ProducerID != ours.ID || info.BaseSequence != ours.Sequence || info.HasGaps() {
		return errForeignBatch
	}

	batch, err = recordbatch.InflateLarge(batch)
	if err != nil {
		return err
	}

	records, err := recordbatch.Decode(batch)
	if err != nil {
		return err
	}

	skipped := l.next - info.BaseOffset
	if skipped < 0 || skipped >= int64(len(records)) {
		return errForeignBatch
	}
	l.decoded = records[skipped:]
	return nil
}

func (l *sourceLog) write(ctx context.Context, r client.Record) error {
	if recordbatch.HeaderBytes+l.pendingBytes+r.EncodedBytesMax() > min(backBatchBytesMax, l.p.parent.batchBytesMax) {
		if err := l.flush(ctx); err != nil {
			return err
		}
	}

	l.pending = append(l.pending, r)
	l.pendingBytes += r.EncodedBytesMax()
	l.pendingCodec = cmp.Or(l.p.localCodec, l.pendingCodec)
	l.next++
	return nil
}

func (l *sourceLog) flush(ctx context.Context) error {
	if len(l.pending) == 0 {
		return nil
	}

	want := l.next - int64(len(l.pending))
	batch, err := l.encodePending(want)
	if err != nil {
		return err
	}

	var got int64
	err = l.withLeader(ctx, func(ctx context.Context, at source.LedPartition) (err error) {
		got, err = l.p.Source.Produce(ctx, at, batch)
		return err
	})

	switch {
	case errors.Is(err, kerr.UnsupportedCompressionType) && !l.rejectsZstd:
		l.rejectsZstd = true // the source uses the protocol of a release before Kafka 2.1
		return l.flush(ctx)
	case errors.Is(err, kerr.OutOfOrderSequenceNumber), errors.Is(err, kerr.DuplicateSequenceNumber):
		return fmt.Errorf("another mrctl mirror back may be running; run the command again when it has ended: %w", err)
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Errorf("offset %d needs a higher max.message.bytes at the source: %w", l.pending[0].Offset, err)
	case err != nil:
		return fmt.Errorf("write offset %d to the source: %w", l.pending[0].Offset, err)
	case got != want:
		return fmt.Errorf("offsets %d to %d were stored at source offset %d instead of %d: %w",
			l.pending[0].Offset, l.pending[len(l.pending)-1].Offset, got, want, errForeignBatch)
	}

	l.pending = nil
	l.pendingBytes = 0
	l.pendingCodec = recordbatch.Plain
	return nil
}

// encodePending returns the pending records as the batch for the given source offset.
func (l *sourceLog) encodePending(offset int64) ([]byte, error) {
	plain, err := recordbatch.Encode(nil, l.p.producerAt(offset), l.pending)
	if err != nil {
		return nil, err
	}

	codec := l.pendingCodec
	if codec == recordbatch.Zstd && l.rejectsZstd {
		codec = recordbatch.Gzip
	}

	batch, err := recordbatch.Compress(plain, codec)
	if err == nil && len(batch) > l.p.parent.batchBytesMax && codec != recordbatch.Gzip {
		// The limit applies after compression, and gzip may compress better than the codec.
		return recordbatch.Compress(plain, recordbatch.Gzip)
	}
	return batch, err
}
