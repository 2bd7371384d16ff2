package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// journaledValueBytes is from which size on a value stays in the journal.
	journaledValueBytes = 512
	// pointerTag begins the index's value that says where a value lies. No other value there begins with it: those that do are
	// put into the journal, however small they are.
	pointerTag   = 0xff
	pointerBytes = 1 + 8 + 4 + 4
)

// positionKey has, in the index, up to where it knows the journal. It is not among the keys of the KV.
var positionKey = nodeKey('J')

// The Kinds, in a frame, of a Set whose value is among the frame's values: the first that is left, or the last. So the cold ones lie
// together, though the operations keep their order.
const (
	opSetLarge Kind = 3
	opSetCold  Kind = 4
)

// takeSpan returns the span of the next large value, and those that are left.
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

// frameEncoder makes the two parts of a frame. An operation is its kind, its key, and a small value or the end of a range.
type frameEncoder struct {
	bytesMin int // of values that stay in the journal
	ops      []byte
	values   []journal.Value
	cold     []journal.Value
}

func (e *frameEncoder) encode(b *Batch) ([]byte, []journal.Value) {
	e.ops, e.values, e.cold = e.ops[:0], e.values[:0], e.cold[:0]
	for i := range b.Ops() {
		op := &b.Ops()[i]
		if op.Kind == Set && staysInJournal(op, e.bytesMin) {
			e.setLarge(op)
			continue
		}
		e.ops = appendBytes(append(e.ops, byte(op.Kind)), op.Key)
		e.ops = binary.AppendUvarint(e.ops, uint64(len(op.Head)+len(op.Value)))
		e.ops = append(append(e.ops, op.Head...), op.Value...)
	}
	slices.Reverse(e.cold)
	e.values = append(e.values, e.cold...)
	return e.ops, e.values
}

func (e *frameEncoder) setLarge(op *Op) {
	kind, among := opSetLarge, &e.values
	if op.Cold {
		kind, among = opSetCold, &e.cold
	}
	e.ops = appendBytes(append(e.ops, byte(kind)), op.Key)
	*among = append(*among, journal.Value{Head: op.Head, Data: op.Value, Cold: op.Cold})
}

// free lets go of the values, and of a buffer that is larger than most commits need.
func (e *frameEncoder) free() {
	clear(e.values)
	clear(e.cold)
	if cap(e.ops) > retainedBytesMax {
		e.ops = nil
	}
}

const retainedBytesMax = 1 << 20

// pointerBatch is what the index is given: the operations of a batch with pointers in the place of large values, and the position
// behind them.
type pointerBatch struct {
	bytesMin int
	batch    Batch
	pointers []byte
}

func (p *pointerBatch) reset(values int) {
	p.batch.Reset()
	if need := values*pointerBytes + 8; cap(p.pointers) < need {
		p.pointers = make([]byte, 0, need+need/2)
	}
	p.pointers = p.pointers[:0] // never grown below: the batch has slices of it
}

func (p *pointerBatch) fill(b *Batch, spans []journal.Span, end journal.Position) {
	p.reset(len(spans))
	for i := range b.Ops() {
		op := &b.Ops()[i]
		if op.Kind == Set && staysInJournal(op, p.bytesMin) {
			spans = p.point(op.Key, spans, op.Cold)
			continue
		}
		p.batch.add(*op)
	}
	p.position(end)
}

// decode fills p from a frame: the reverse of encode, and then fill.
func (p *pointerBatch) decode(f *journal.Frame) error {
	p.reset(len(f.Values))
	d, values := decoder{rest: f.Ops, what: "journal"}, f.Values
	for !d.bad && len(d.rest) > 0 {
		kind := Kind(d.rest[0])
		d.rest = d.rest[1:]
		key := d.bytes()
		switch {
		case (kind == opSetLarge || kind == opSetCold) && len(values) > 0:
			values = p.point(key, values, kind == opSetCold)
		case kind <= DeleteRange:
			p.batch.add(Op{Kind: kind, Key: key, Value: d.bytes()})
		default:
			d.bad = true
		}
	}
	if err := d.err(); err != nil || len(values) > 0 {
		return fmt.Errorf("%w: cannot decode the write batch that ends at %v in the Raft log files", ErrDamaged, f.End)
	}
	p.position(f.End)
	return nil
}

// point gives a key its span, and returns those that are left.
func (p *pointerBatch) point(key []byte, spans []journal.Span, cold bool) []journal.Span {
	s, left := takeSpan(spans, cold)
	from := len(p.pointers)
	p.pointers = append(p.pointers, pointerTag)
	p.pointers = binary.BigEndian.AppendUint64(p.pointers, uint64(s.At))
	p.pointers = binary.BigEndian.AppendUint32(p.pointers, s.Bytes)
	p.pointers = binary.BigEndian.AppendUint32(p.pointers, s.Sum)
	p.batch.Set(key, p.pointers[from:len(p.pointers):len(p.pointers)])
	return left
}

func (p *pointerBatch) position(end journal.Position) {
	from := len(p.pointers)
	p.pointers = binary.BigEndian.AppendUint64(p.pointers, uint64(end))
	p.batch.Set(positionKey, p.pointers[from:])
}

// pointed returns where a value of the index says that the value lies, and false if it is the value itself.
func pointed(value []byte) (journal.Span, bool) {
	if len(value) != pointerBytes || value[0] != pointerTag {
		return journal.Span{}, false
	}
	return journal.Span{
		At:    journal.Position(binary.BigEndian.Uint64(value[1:])),
		Bytes: binary.BigEndian.Uint32(value[9:]),
		Sum:   binary.BigEndian.Uint32(value[13:]),
	}, true
}

// IndexedPosition returns up to where an index knows the journal.
func IndexedPosition(index KV) (journal.Position, error) {
	v, err := index.View()
	if err != nil {
		return 0, err
	}
	value, err := v.Get(positionKey)
	if err := closed(v, err); err == ErrNotFound {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: cannot tell where to start replaying the Raft log files: the stored position is %d bytes long instead of 8", ErrDamaged, len(value))
	}
	return journal.Position(binary.BigEndian.Uint64(value)), nil
}

// closed closes a view that was read with an error, which it returns unless closing has one.
func closed(v View, err error) error {
	if closing := v.Close(); closing != nil {
		return closing
	}
	return err
}
