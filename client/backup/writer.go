package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// segmentBytesMax is where a segment ends, unless one batch is larger.
const segmentBytesMax = 256 << 20

var errDropped = errors.New("the segment upload was canceled")

// partitionWriter writes the segments of one partition.
type partitionWriter struct {
	target    *target
	topic     uint64
	partition uint32
	done      []Segment

	compressed bool // some batch is

	segment Segment // being written, while open is not nil
	open    *upload
	out     *bufio.Writer
	sum     hash.Hash
}

func newPartitionWriter(t *target, topic uint64, partition uint32) *partitionWriter {
	return &partitionWriter{target: t, topic: topic, partition: partition, out: bufio.NewWriterSize(nil, bufferBytes), sum: sha256.New()}
}

// add appends a batch that follows what is there.
func (w *partitionWriter) add(ctx context.Context, batch []byte, info recordbatch.Info) error {
	return w.target.write(func() error {
		if w.open != nil && (w.segment.Bytes+int64(len(batch)) > segmentBytesMax || w.segment.End != info.BaseOffset) {
			if err := w.finishSegment(); err != nil {
				return err
			}
		}
		if w.open == nil {
			w.begin(ctx, info.BaseOffset)
		}
		if _, err := w.out.Write(batch); err != nil {
			return err
		}
		w.compressed = w.compressed || info.Compression != 0
		w.segment.Bytes += int64(len(batch))
		w.segment.End = info.BaseOffset + int64(info.Count)
		return nil
	})
}

func (w *partitionWriter) begin(ctx context.Context, start int64) {
	name := segmentName(w.topic, w.partition, start, w.target.ending)
	w.open, w.segment = w.target.create(ctx, name), Segment{File: name, Start: start}
	w.sum.Reset()
	w.out.Reset(io.MultiWriter(w.open, w.sum))
}

// finish makes everything durable.
func (w *partitionWriter) finish() error {
	if w.open == nil {
		return nil
	}
	return w.target.write(w.finishSegment)
}

func (w *partitionWriter) finishSegment() error {
	err := w.out.Flush()
	if ended := w.open.finish(err); ended != nil { // err, if there is one, comes of that
		err = ended
	}
	w.open = nil
	if err != nil {
		return err
	}
	w.segment.SHA256 = hex.EncodeToString(w.sum.Sum(nil))
	w.done = append(w.done, w.segment)
	return nil
}

// drop gives up what is being written.
func (w *partitionWriter) drop() {
	if w.open != nil {
		_ = w.open.finish(errDropped) // that is what it fails with
		w.open = nil
	}
}

// erase removes what was written, for another try.
func (w *partitionWriter) erase(ctx context.Context) error {
	w.drop()
	var errs []error
	for _, s := range w.done {
		errs = append(errs, w.target.Remove(context.WithoutCancel(ctx), s.File))
	}
	w.done, w.segment, w.compressed = nil, Segment{}, false
	return errors.Join(errs...)
}
