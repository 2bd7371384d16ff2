package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// segmentBytesMax limits the size of a segment, unless a single batch is larger.
const segmentBytesMax = 256 << 20

var errUploadAborted = errors.New("the segment upload was canceled")

// partitionWriter writes the segments of one partition.
type partitionWriter struct {
	destination      *backupDestination
	topicID          uint64
	partition        uint32
	fileSuffix       string
	finishedSegments []Segment
	// nextOffset is the offset after the last batch written. The next batch starts there, or later
	// if compaction has removed records. When retention has deleted the next records, the caller
	// raises nextOffset to skip them.
	nextOffset int64

	hasCompressedBatch bool // whether any batch is compressed
	hasLogAppendTime   bool // whether any batch has the timestamp type LogAppendTime

	currentSegment Segment // the segment being written; valid while upload is not nil
	upload         *fileUpload
	segmentWriter  *bufio.Writer
	hasher         hash.Hash
}

// newPartitionWriter returns a writer whose file names have a random suffix if hasUniqueNames is true.
// That is necessary if another file can start at the same offset, or in an object store, where the
// delayed request of an earlier attempt could replace or remove the file.
func newPartitionWriter(t *backupDestination, topic uint64, partition uint32, hasUniqueNames bool) *partitionWriter {
	var fileSuffix string
	if hasUniqueNames {
		fileSuffix = fmt.Sprintf("%0*x", 2*segmentSuffixBytes, rand.Uint32())
	}

	return &partitionWriter{
		destination:   t,
		topicID:       topic,
		partition:     partition,
		fileSuffix:    fileSuffix,
		segmentWriter: bufio.NewWriterSize(nil, ioBufferBytes),
		hasher:        sha256.New(),
	}
}

// appendBatch writes a batch to the current segment file. The batch must start at or after
// w.nextOffset. A new segment is started if the current one is full, or if the caller has raised
// w.nextOffset to skip deleted offsets.
func (w *partitionWriter) appendBatch(ctx context.Context, batch []byte, info recordbatch.Info) error {
	return w.destination.trackWriteIO(func() error {
		if w.upload != nil &&
			(w.currentSegment.Bytes+int64(len(batch)) > segmentBytesMax || w.currentSegment.End != w.nextOffset) {
			if err := w.finishSegment(); err != nil {
				return err
			}
		}

		if w.upload == nil {
			w.startSegment(ctx, w.nextOffset)
		}
		if _, err := w.segmentWriter.Write(batch); err != nil {
			return err
		}

		w.hasCompressedBatch = w.hasCompressedBatch || info.Compression != 0
		w.hasLogAppendTime = w.hasLogAppendTime || info.LogAppendTime
		w.currentSegment.Bytes += int64(len(batch))
		w.currentSegment.Gaps += info.EndOffset() - w.nextOffset - int64(info.Count)
		w.currentSegment.End, w.nextOffset = info.EndOffset(), info.EndOffset()
		return nil
	})
}

func (w *partitionWriter) startSegment(ctx context.Context, start int64) {
	name := segmentName(w.topicID, w.partition, start, w.fileSuffix)
	w.upload = w.destination.startUpload(ctx, name)
	w.currentSegment = Segment{File: name, Start: start}
	w.hasher.Reset()
	w.segmentWriter.Reset(io.MultiWriter(w.upload, w.hasher))
}

// finish completes the current segment, so that all added batches are durable.
func (w *partitionWriter) finish() error {
	if w.upload == nil {
		return nil
	}
	return w.destination.trackWriteIO(w.finishSegment)
}

func (w *partitionWriter) finishSegment() error {
	err := w.segmentWriter.Flush()
	// Flush writes into the upload, so it fails only if the upload has failed. Report the upload's
	// own error, which is the root cause.
	if ended := w.upload.finish(err); ended != nil {
		err = ended
	}

	w.upload = nil
	if err != nil {
		return err
	}

	w.currentSegment.SHA256 = hex.EncodeToString(w.hasher.Sum(nil))
	w.finishedSegments = append(w.finishedSegments, w.currentSegment)
	return nil
}

// abort cancels the upload of the current segment.
func (w *partitionWriter) abort() {
	if w.upload != nil {
		_ = w.upload.finish(errUploadAborted) // the aborted upload is expected to fail
		w.upload = nil
	}
}

// removeWrittenSegments removes all segments that w has written, so that the copy can be retried.
func (w *partitionWriter) removeWrittenSegments(ctx context.Context) error {
	w.abort()
	err := w.destination.removeCreatedFiles(ctx, func(name string) bool {
		return slices.ContainsFunc(w.finishedSegments, func(s Segment) bool { return s.File == name })
	})

	w.finishedSegments = nil
	w.currentSegment = Segment{}
	w.hasCompressedBatch = false
	w.hasLogAppendTime = false
	return err
}
