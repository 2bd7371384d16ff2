package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// remoteObject is the object of a Segment.
type remoteObject struct {
	remoteformat.Extent
	partition string // for messages
}

// remoteObjectReader returns the batches of an object as a backup stores them: without markers, aborted
// batches and the transactional flag, and with the append time as the leader epoch. It verifies each section
// before it returns any of its batches.
type remoteObjectReader struct {
	source *remoteSource
	object remoteObject
	file   io.ReadCloser // nil if the object is missing
	// bytesLeft is the unread size of file, which is too short for the sections if it was truncated.
	bytesLeft int64
	next      int // the next section
	cursor    remoteformat.Cursor
	batches   [][]byte

	// With SkipDamaged, these describe the object's first damage and the offsets that all of it has cost.
	damage      error
	lostOffsets []string
	readUpTo    int64
}

func (s *remoteSource) openObject(ctx context.Context, segment *Segment) (batchReader, error) {
	o := s.objectByFile[segment.File]
	r := &remoteObjectReader{
		source: s, object: o, readUpTo: o.From, cursor: remoteformat.Cursor{Start: o.Start, End: o.End, Next: o.Start},
	}

	file, size, err := s.location.Get(ctx, segment.File)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
		r.next = len(o.Sections)
		return r, r.skipIfAllowed("the file is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}

	r.file, r.bytesLeft = file, size
	if len(o.Sections) == 0 { // no checksum is known, so the object is salvaged as a whole
		r.object.Sections = []remoteformat.Section{{Bytes: min(size, remoteformat.FileBytesMax)}}
	}
	return r, nil
}

// skipIfAllowed returns an error that names the affected partition and offsets, unless damage is skipped.
func (r *remoteObjectReader) skipIfAllowed(problem string) error {
	o := &r.object
	err := corruptBackupError(r.source.prefix+o.File, "%s (the object has offsets %d to %d of %s)",
		problem, o.From, o.End-1, o.partition)
	if !r.source.options.SkipDamaged {
		return err
	}

	if r.damage == nil {
		r.damage = err
	}
	return nil
}

func (r *remoteObjectReader) nextBatch() ([]byte, recordbatch.Info, error) {
	for len(r.batches) == 0 {
		if r.next == len(r.object.Sections) {
			r.noteDamage()
			return nil, recordbatch.Info{}, io.EOF
		}
		if err := r.readSection(); err != nil {
			return nil, recordbatch.Info{}, err
		}
	}

	batch := r.batches[0]
	r.batches = r.batches[1:]
	info, err := recordbatch.ParseStoredHeader(batch)
	return batch, info, err
}

func (r *remoteObjectReader) readSection() error {
	section := r.object.Sections[r.next]
	r.next++

	data := make([]byte, min(section.Bytes, r.bytesLeft))
	if _, err := io.ReadFull(r.file, data); err != nil {
		// The error must not match io.EOF, which would end the object.
		return fmt.Errorf("backup: read %s: %v", r.object.File, err)
	}

	r.bytesLeft -= int64(len(data))
	r.source.markProgress()
	batches, err := r.cursor.ReadSection(data, section)
	if int64(len(data)) < section.Bytes {
		err = errors.New("the file is truncated")
	}
	if err != nil {
		if err := r.skipIfAllowed(fmt.Sprintf("section %d: %v", r.next-1, err)); err != nil {
			return err
		}
		batches = r.cursor.Salvage(data, section.Bytes)
	}

	for _, b := range batches {
		r.addBatch(b)
	}
	return nil
}

func (r *remoteObjectReader) addBatch(b remoteformat.CheckedBatch) {
	if b.Info.EndOffset() <= r.object.From {
		return // the previous object has the batch
	}

	r.skipTo(b.Info.BaseOffset)
	r.readUpTo = b.Info.EndOffset()
	if b.Info.Control || b.IsAborted {
		return
	}

	// A batch that waits for its acknowledgment must not keep the whole section in memory.
	batch := slices.Clone(b.Data)
	recordbatch.SetBase(batch, b.Info.BaseOffset, int32(uint32(b.AppendTimeMillis/1000)))
	if b.Info.Transactional {
		recordbatch.SetTransactional(batch, false)
	}
	r.batches = append(r.batches, batch)
}

func (r *remoteObjectReader) skipTo(offset int64) {
	if r.damage != nil && offset > r.readUpTo {
		r.lostOffsets = append(r.lostOffsets, fmt.Sprintf("%d to %d", r.readUpTo, offset-1))
	}
}

func (r *remoteObjectReader) noteDamage() {
	r.skipTo(r.object.End)
	r.readUpTo = r.object.End
	if len(r.lostOffsets) > 0 {
		r.source.note(fmt.Sprintf("skipped offsets %s: %v", formatTruncatedList(r.lostOffsets), r.damage))
	}
}

func (r *remoteObjectReader) Close() error {
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}
