package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// remoteObject is a committed object.
type remoteObject struct {
	sections  []remoteformat.Section
	partition *remotePartition
}

// remoteObjectReader returns the batches of an object as a backup stores them: without markers, aborted
// batches and the transactional flag. It verifies each section before it returns any of its batches.
type remoteObjectReader struct {
	source   *remoteSource
	segment  *Segment
	file     io.ReadCloser // nil if the object is skipped
	sections []remoteformat.Section
	next     int // the next section

	batches    [][]byte
	nextOffset int64
}

func (s *remoteSource) openObject(ctx context.Context, segment *Segment) (batchReader, error) {
	r := &remoteObjectReader{source: s, segment: segment, nextOffset: segment.Start}
	file, err := openSegmentFile(ctx, s.location, segment)
	if err != nil {
		return r, r.skipIfAllowed(err)
	}

	r.file, r.sections = file, s.objectByFile[segment.File].sections
	return r, nil
}

// skipIfAllowed also adds the affected partition and offsets to the error.
func (r *remoteObjectReader) skipIfAllowed(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	return r.source.skipIfAllowed(fmt.Errorf("%w (the object has offsets %d to %d of %s)",
		err, r.segment.Start, r.segment.End-1, r.source.objectByFile[r.segment.File].partition))
}

func (r *remoteObjectReader) nextBatch() ([]byte, recordbatch.Info, error) {
	for len(r.batches) == 0 {
		if r.next == len(r.sections) {
			return nil, recordbatch.Info{}, io.EOF
		}
		if err := r.skipIfAllowed(r.readSection()); err != nil {
			return nil, recordbatch.Info{}, err
		}
	}

	batch := r.batches[0]
	r.batches = r.batches[1:]
	info, err := recordbatch.ParseStoredHeader(batch)
	return batch, info, err
}

func (r *remoteObjectReader) readSection() error {
	section := r.sections[r.next]
	r.next++

	data := make([]byte, section.Bytes)
	if _, err := io.ReadFull(r.file, data); err != nil {
		// The error must not match io.EOF, which would end the object.
		return fmt.Errorf("backup: read %s: %v", r.segment.File, err)
	}

	r.source.markProgress()
	if remoteformat.Checksum(data) != section.Checksum {
		return corruptBackupError(r.segment.File, "checksum mismatch in section %d, after offset %d",
			r.next-1, r.nextOffset-1)
	}

	var err error
	isValid := remoteformat.DecodeSection(data, func(b remoteformat.Batch) bool {
		err = r.addBatch(b)
		return err == nil
	})
	if !isValid {
		err = errors.New("invalid encoding")
	}
	if err != nil {
		r.batches = nil
		return corruptBackupError(r.segment.File, "section %d: %v", r.next-1, err)
	}
	return nil
}

func (r *remoteObjectReader) addBatch(b remoteformat.Batch) error {
	info, err := recordbatch.ParseStoredHeader(b.Data)
	switch {
	case err != nil:
		return err
	case info.BaseOffset < r.nextOffset || info.EndOffset() > r.segment.End:
		return fmt.Errorf("unexpected batch at offset %d", info.BaseOffset)
	}

	r.nextOffset = info.EndOffset()
	if info.Control || b.IsAborted {
		return nil
	}
	if _, err := recordbatch.CheckStored(b.Data); err != nil {
		return fmt.Errorf("invalid batch at offset %d: %w", info.BaseOffset, err)
	}

	// A batch that waits for its acknowledgment must not keep the whole section in memory.
	batch := slices.Clone(b.Data)
	if info.Transactional {
		recordbatch.SetTransactional(batch, false)
	}
	r.batches = append(r.batches, batch)
	return nil
}

func (r *remoteObjectReader) Close() error {
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}
