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

// segmentBytesMax limits the size of a segment, unless a single batch is larger.
const segmentBytesMax = 256 << 20

var errAborted = errors.New("the segment upload was canceled")

// partitionWriter writes the segments of one partition.
type partitionWriter struct {
	target    *target
	topic     uint64
	partition uint32
	finished  []Segment

	compressed bool // whether any batch is compressed

	segment Segment // the segment being written, if open is not nil
	open    *upload
	out     *bufio.Writer
	sum     hash.Hash
}

func newPartitionWriter(t *target, topic uint64, partition uint32) *partitionWriter {
	return &partitionWriter{target: t, topic: topic, partition: partition, out: bufio.NewWriterSize(nil, bufferBytes), sum: sha256.New()}
}

// add appends a batch. It starts a new segment if the current one is full or the offsets have a
// gap.
func (w *partitionWriter) add(ctx context.Context, batch []byte, info recordbatch.Info) error {
	return w.target.write(func() error {
		if w.open != nil && (w.segment.Bytes+int64(len(batch)) > segmentBytesMax || w.segment.End != info.BaseOffset) {
			if err := w.finishSegment(); err != nil {
				return err
			}
		}
		if w.open == nil {
			w.startSegment(ctx, info.BaseOffset)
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

func (w *partitionWriter) startSegment(ctx context.Context, start int64) {
	name := segmentName(w.topic, w.partition, start, w.target.suffix)
	w.open, w.segment = w.target.create(ctx, name), Segment{File: name, Start: start}
	w.sum.Reset()
	w.out.Reset(io.MultiWriter(w.open, w.sum))
}

// finish completes the current segment, so that all added batches are durable.
func (w *partitionWriter) finish() error {
	if w.open == nil {
		return nil
	}
	return w.target.write(w.finishSegment)
}

func (w *partitionWriter) finishSegment() error {
	err := w.out.Flush()
	// The upload's error is the cause of any flush error.
	if ended := w.open.finish(err); ended != nil {
		err = ended
	}
	w.open = nil
	if err != nil {
		return err
	}
	w.segment.SHA256 = hex.EncodeToString(w.sum.Sum(nil))
	w.finished = append(w.finished, w.segment)
	return nil
}

// abort cancels the upload of the current segment.
func (w *partitionWriter) abort() {
	if w.open != nil {
		_ = w.open.finish(errAborted) // the upload is expected to fail with errAborted
		w.open = nil
	}
}

// erase removes all segments that w has written, so that the copy can be retried.
func (w *partitionWriter) erase(ctx context.Context) error {
	w.abort()
	var errs []error
	for _, s := range w.finished {
		errs = append(errs, w.target.Remove(context.WithoutCancel(ctx), s.File))
	}
	w.finished, w.segment, w.compressed = nil, Segment{}, false
	return errors.Join(errs...)
}
