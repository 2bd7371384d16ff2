package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const backBatchBytesMax = 1 << 20

var (
	errStillWriting = errors.New("producers are still writing in this cluster; stop them, and run the command again")
	errForeignBatch = errors.New("another producer has written to the source after the cut, " +
		"or records were deleted since an earlier run; copy the remaining records by hand")
)

// backPartition copies one partition back. The n-th committed record after the cut gets the source
// offset cut+n and the sequence number n.
//
// All callers use the same producer ID. The source's sequence check therefore stores a record only
// once, even if two callers race, or if the request of an interrupted caller arrives late.
type backPartition struct {
	*clusters.Pair
	source.TopicPartition
	parent    *backTopic
	cut       int64
	isNew     bool          // the source lacked the partition at the start
	positions []*backOffset // the committed offsets above the cut, in ascending order

	// localCodec is the compression of the batch whose records localRecords is yielding.
	localCodec recordbatch.Codec

	copied, verified     int64
	hasLaterRecords      bool
	hasExpiredTombstones bool // compaction has removed a tombstone after the cut
}

func newBackPartition(c *clusters.Pair, t *backTopic, index int, isNew bool) *backPartition {
	at := source.TopicPartition{Topic: t.GetName(), Partition: int32(index)}
	p := &backPartition{Pair: c, TopicPartition: at, parent: t, isNew: isNew}
	switch {
	case !t.GetPromoted():
		p.cut = math.MaxInt64 // all offsets are the same at the source
	case index < len(t.GetCut()):
		p.cut = t.GetCut()[index]
	}
	return p
}

// start and end are the range of local offsets to copy.
func (p *backPartition) start() int64 {
	return max(p.cut, p.parent.described.GetPartitions()[p.Partition].GetLogStart())
}

func (p *backPartition) end() int64 {
	return p.parent.described.GetPartitions()[p.Partition].GetHighWatermark()
}

// producerAt returns the producer fields of the batch at a source offset. The ID is far above the
// ones that Kafka assigns. It depends on the start, because counting from another start is invalid.
func (p *backPartition) producerAt(offset int64) recordbatch.Producer {
	sum := sha256.Sum256(fmt.Append(nil, p.parent.GetTopicId(), p.parent.GetStartMs(), p.Partition, p.start()))
	return recordbatch.Producer{
		ID:       int64(1<<62 | binary.BigEndian.Uint64(sum[:])>>3),
		Sequence: int32((offset - p.cut) & math.MaxInt32),
	}
}

func (p *backPartition) localRecords(ctx context.Context) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		if p.start() >= p.end() {
			return
		}

		r, err := p.Local.NewReader(ctx, p.Topic, client.ReadConfig{
			Partition:    uint32(p.Partition),
			From:         client.Offset(p.start()),
			To:           client.Offset(p.end()),
			Compressed:   true,
			RetryTimeout: clusters.TemporaryErrorPeriod,
		})
		if err != nil {
			yield(client.Record{}, err)
			return
		}
		defer r.Close()

		if r.TopicID() != p.parent.GetTopicId() {
			yield(client.Record{}, clusters.ErrLocalTopicReplaced)
			return
		}

		if err := p.yieldRecords(ctx, r, yield); err != nil {
			yield(client.Record{}, err)
		}
		p.hasExpiredTombstones = r.Compaction().GetPurgedEnd() > p.cut
	}
}

// yieldRecords decodes the batches itself, because a Reader's records do not reveal their codec.
func (p *backPartition) yieldRecords(
	ctx context.Context, r *client.Reader, yield func(client.Record, error) bool,
) error {
	for {
		batch, err := r.NextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		info, records, err := decodeStoredBatch(batch)
		if err != nil {
			return err
		}

		p.localCodec = recordbatch.Codec(info.Compression)
		for _, record := range records {
			if record.Offset >= p.start() && record.Offset < p.end() && !yield(record, nil) {
				return nil
			}
		}
	}
}

func decodeStoredBatch(batch []byte) (info recordbatch.Info, records []client.Record, err error) {
	info, err = recordbatch.ParseStoredHeader(batch)
	if err == nil && info.Compression != 0 {
		batch, err = recordbatch.InflateLarge(batch)
	}
	if err == nil {
		records, err = recordbatch.Decode(batch)
	}
	return info, records, err
}

// verify compares the source's records after the cut with the local ones, and writes nothing.
func (p *backPartition) verify(ctx context.Context) error {
	if p.isNew {
		return nil
	}

	log, err := p.openSourceLog(ctx)
	if err != nil || log.next == log.end {
		return err
	}

	for record, err := range p.localRecords(ctx) {
		if err == nil {
			err = log.expect(ctx, record)
		}
		if err != nil || log.next == log.end {
			return err
		}
	}

	// The source has every record, so its producers may have started again.
	_, err = log.read(ctx)
	p.hasLaterRecords = errors.Is(err, errForeignBatch) && p.start() == p.cut
	switch {
	case p.hasLaterRecords:
		return nil
	case err == nil:
		return fmt.Errorf("an earlier run wrote source offset %d, but this cluster lacks the record", log.next-1)
	}
	return err
}

// copyRecords sends the records that the source lacks, and translates p.positions.
func (p *backPartition) copyRecords(ctx context.Context) error {
	log, err := p.openSourceLog(ctx)
	if err != nil {
		return err
	}

	for record, err := range p.localRecords(ctx) {
		if err != nil {
			return err
		}

		p.translateUpTo(record.Offset, log.next)
		if log.next < log.end {
			p.verified++
			err = log.expect(ctx, record)
		} else {
			p.copied++
			err = log.write(ctx, record)
		}
		if err != nil {
			return err
		}
	}

	p.translateUpTo(math.MaxInt64, log.next)
	return log.flush(ctx)
}

func (p *backPartition) translateUpTo(localOffset, sourceOffset int64) {
	for len(p.positions) > 0 && p.positions[0].Offset <= localOffset {
		p.positions[0].translated = sourceOffset
		p.positions = p.positions[1:]
	}
}
