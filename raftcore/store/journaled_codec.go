package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// journalValueBytesMin is the default size from which a value is kept in the journal.
	journalValueBytesMin = 512
	// pointerTag is the first byte of an index value that points into the journal. To avoid
	// ambiguity, any real value that starts with this byte is kept in the journal, however small it
	// is.
	pointerTag   = 0xff
	pointerBytes = 1 + 8 + 4 + 4
)

// replayPositionKey is the index key that holds the journal position from which replay starts.
// Scans of the KV skip this key.
var replayPositionKey = nodeKey('J')

// These operation kinds appear only in journal frames. Each encodes a Set whose value is stored in
// the frame body.
//
// opSetLarge takes its value from the front of the body, and opSetCold from the back. The values
// that may bypass the page cache are thus contiguous, while the operations keep their order.
const (
	opSetLarge Kind = 3
	opSetCold  Kind = 4
)

// takeSpan returns the span of the next large value and the remaining spans.
func takeSpan(spans []journal.Span, cold bool) (journal.Span, []journal.Span) {
	if last := len(spans) - 1; cold {
		return spans[last], spans[:last]
	}
	return spans[0], spans[1:]
}

func staysInJournal(op *Op, bytesMin int) bool {
	size := len(op.Head) + len(op.Value)
	return size >= bytesMin || len(op.Head) > 0 && op.Head[0] == pointerTag || len(op.Head) == 0 && size > 0 && op.Value[0] == pointerTag
}

// frameEncoder encodes a batch as the ops and values of a journal frame. Each operation is encoded
// as its kind and key, followed by the range end or the value unless the value is large.
type frameEncoder struct {
	largeValueBytes int // size from which a value is kept in the journal
	ops             []byte
	values          []journal.Value
	coldValues      []journal.Value
}

func (e *frameEncoder) encode(b *Batch) ([]byte, []journal.Value) {
	e.ops, e.values, e.coldValues = e.ops[:0], e.values[:0], e.coldValues[:0]
	for i := range b.Ops() {
		op := &b.Ops()[i]
		if op.Kind == Set && staysInJournal(op, e.largeValueBytes) {
			e.addLargeValue(op)
			continue
		}
		e.ops = appendBytes(append(e.ops, byte(op.Kind)), op.Key)
		e.ops = binary.AppendUvarint(e.ops, uint64(len(op.Head)+len(op.Value)))
		e.ops = append(append(e.ops, op.Head...), op.Value...)
	}
	slices.Reverse(e.coldValues)
	e.values = append(e.values, e.coldValues...)
	return e.ops, e.values
}

func (e *frameEncoder) addLargeValue(op *Op) {
	kind, list := opSetLarge, &e.values
	if op.Cold {
		kind, list = opSetCold, &e.coldValues
	}
	e.ops = appendBytes(append(e.ops, byte(kind)), op.Key)
	*list = append(*list, journal.Value{Head: op.Head, Data: op.Value, Cold: op.Cold})
}

// releaseBuffers drops the references to the values, and releases the ops buffer if it is unusually
// large.
func (e *frameEncoder) releaseBuffers() {
	clear(e.values)
	clear(e.coldValues)
	if cap(e.ops) > retainedOpsBytesMax {
		e.ops = nil
	}
}

const retainedOpsBytesMax = 1 << 20

// pointerBatch builds the batch for the index: the operations of a commit with pointers in place of
// large values, followed by the new replay position.
type pointerBatch struct {
	largeValueBytes int
	batch           Batch
	pointers        []byte
}

func (p *pointerBatch) reset(values int) {
	p.batch.Reset()
	if need := values*pointerBytes + 8; cap(p.pointers) < need {
		p.pointers = make([]byte, 0, need+need/2)
	}
	p.pointers = p.pointers[:0] // must not be reallocated later: the batch holds slices of it
}

func (p *pointerBatch) buildFromCommit(b *Batch, spans []journal.Span, end journal.Position) {
	p.reset(len(spans))
	for i := range b.Ops() {
		op := &b.Ops()[i]
		if op.Kind == Set && staysInJournal(op, p.largeValueBytes) {
			spans = p.addPointer(op.Key, spans, op.Cold)
			continue
		}
		p.batch.add(*op)
	}
	p.setReplayPosition(end)
}

// decode builds the index batch from a replayed journal frame. The result equals the batch that was
// built when the frame was written.
func (p *pointerBatch) decode(f *journal.Frame) error {
	p.reset(len(f.Values))
	d, values := decoder{remaining: f.Ops, recordName: "journal"}, f.Values
	for !d.invalid && len(d.remaining) > 0 {
		kind := Kind(d.remaining[0])
		d.remaining = d.remaining[1:]
		key := d.bytes()
		switch {
		case (kind == opSetLarge || kind == opSetCold) && len(values) > 0:
			values = p.addPointer(key, values, kind == opSetCold)
		case kind <= DeleteRange:
			p.batch.add(Op{Kind: kind, Key: key, Value: d.bytes()})
		default:
			d.invalid = true
		}
	}
	if err := d.err(); err != nil || len(values) > 0 {
		return fmt.Errorf("%w: cannot decode the write batch that ends at %v in the Raft log files", ErrDamaged, f.End)
	}
	p.setReplayPosition(f.End)
	return nil
}

// addPointer sets key to a pointer to the next span, and returns the remaining spans.
func (p *pointerBatch) addPointer(key []byte, spans []journal.Span, cold bool) []journal.Span {
	s, left := takeSpan(spans, cold)
	from := len(p.pointers)
	p.pointers = append(p.pointers, pointerTag)
	p.pointers = binary.BigEndian.AppendUint64(p.pointers, uint64(s.At))
	p.pointers = binary.BigEndian.AppendUint32(p.pointers, s.Bytes)
	p.pointers = binary.BigEndian.AppendUint32(p.pointers, s.Checksum)
	p.batch.Set(key, p.pointers[from:len(p.pointers):len(p.pointers)])
	return left
}

func (p *pointerBatch) setReplayPosition(end journal.Position) {
	from := len(p.pointers)
	p.pointers = binary.BigEndian.AppendUint64(p.pointers, uint64(end))
	p.batch.Set(replayPositionKey, p.pointers[from:])
}

// decodePointer returns the journal span that an index value points to, or false if the value is
// stored inline.
func decodePointer(value []byte) (journal.Span, bool) {
	if len(value) != pointerBytes || value[0] != pointerTag {
		return journal.Span{}, false
	}
	return journal.Span{
		At:       journal.Position(binary.BigEndian.Uint64(value[1:])),
		Bytes:    binary.BigEndian.Uint32(value[9:]),
		Checksum: binary.BigEndian.Uint32(value[13:]),
	}, true
}

// IndexedPosition returns the journal position up to which index is current.
func IndexedPosition(index KV) (journal.Position, error) {
	v, err := index.View()
	if err != nil {
		return 0, err
	}
	value, err := v.Get(replayPositionKey)
	if err := closeView(v, err); err == ErrNotFound {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: cannot tell where to start replaying the Raft log files: the stored position is %d bytes long instead of 8", ErrDamaged, len(value))
	}
	return journal.Position(binary.BigEndian.Uint64(value)), nil
}

// closeView closes v and returns the error from Close if there is one, or else err.
func closeView(v View, err error) error {
	if closing := v.Close(); closing != nil {
		return closing
	}
	return err
}
