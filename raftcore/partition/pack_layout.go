package partition

import (
	"encoding/binary"
	"fmt"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// packSectionsMax limits the size of a PackLayout to about 1.6 kB.
const packSectionsMax = 64

// PackLayout divides a pack into sections of whole batches, so that a small read can load and verify
// only the sections that it needs. A layout is computed from a verified read of the whole pack, and
// is never stored on disk or modified. Section i lies between elements i and i+1.
type PackLayout []packBoundary

// packBoundary is a position between the batches of a pack.
type packBoundary struct {
	cursor store.EntryCursor
	// These fields describe the preceding batch. The next append time is stored as a difference.
	endOffset    raftcore.Offset
	appendMillis int64
}

// PackSectionSource keeps the layouts of a partition's packs between reads, and reads parts of
// packs. It may discard a layout at any time.
type PackSectionSource interface {
	Layout(raftcore.Index) PackLayout // nil if unknown
	KeepLayout(raftcore.Index, PackLayout)
	// ReadRange is store.ReadEntryRange on the view of the read.
	ReadRange(i raftcore.Index, from, to store.EntryCursor) ([]byte, error)
}

// newPackLayout returns the layout of a pack's body, from which batches was decoded. The batches
// must not have been modified yet.
func newPackLayout(body []byte, batches []StoredBatch) PackLayout {
	sectionBytesMin := len(body)/packSectionsMax + 1
	cursor := store.NewEntryCursor(len(body))
	layout := make(PackLayout, 0, min(len(batches), packSectionsMax)+1)
	layout = append(layout, packBoundary{cursor: cursor, endOffset: batches[0].BaseOffset()})

	start, end := 0, 0
	for i := range batches {
		b := &batches[i]
		_, timeBytes := binary.Varint(body[end:])
		end += timeBytes + len(b.Data)

		if end-start >= sectionBytesMin || end == len(body) {
			cursor = cursor.Advance(body[start:end])
			layout = append(layout, packBoundary{cursor, b.EndOffset(), b.AppendTimeMillis})
			start = end
		}
	}

	return layout
}

// sectionsFor returns the boundaries around the sections that a read of bytesMax bytes needs. The
// offset must be before the end of the pack.
func (l PackLayout) sectionsFor(offset raftcore.Offset, bytesMax int) (from, to packBoundary) {
	last := 1 + sort.Search(len(l)-1, func(i int) bool { return l[i+1].endOffset > offset })
	from = l[last-1]

	// A read that starts inside a section may skip almost all of it.
	counted := from
	if offset > from.endOffset {
		counted = l[last]
	}

	for last < len(l)-1 && counted.cursor.BytesUntil(l[last].cursor) < bytesMax {
		last++
	}
	return from, l[last]
}

// loadPackBatches returns consecutive batches of p, including those that the read needs next.
func (f *readResultBuilder) loadPackBatches(p *Pack, opts *ReadOptions) ([]StoredBatch, error) {
	isPartial := opts.PackSections != nil && p.Bytes > int64(f.bytesLeft)
	if isPartial {
		if layout := opts.PackSections.Layout(p.RaftIndex); layout != nil {
			from, to := layout.sectionsFor(f.result.Next, f.bytesLeft)
			return readPackSections(opts.PackSections, p, from, to)
		}
	}

	body, batches, err := readPackBody(f.entrySource, p)
	if isPartial && len(batches) > 1 {
		opts.PackSections.KeepLayout(p.RaftIndex, newPackLayout(body, batches))
	}
	return batches, err
}

func readPackSections(src PackSectionSource, p *Pack, from, to packBoundary) ([]StoredBatch, error) {
	data, err := src.ReadRange(p.RaftIndex, from.cursor, to.cursor)
	if err != nil {
		return nil, fmt.Errorf("partition: read Raft entry %d: %w", p.RaftIndex, err)
	}

	batches, ok := decodePackBody(data)
	if !ok {
		return nil, corruptErrorf("Raft entry %d does not hold valid batches for the offsets [%d, %d)",
			p.RaftIndex, from.endOffset, to.endOffset)
	}

	for i := range batches {
		batches[i].AppendTimeMillis += from.appendMillis
	}
	return batches, nil
}
