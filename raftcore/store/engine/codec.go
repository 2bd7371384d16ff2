package engine

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journalValueBytesMin is the default minimum size of a value that is kept in the journal instead of
// the index.
const journalValueBytesMin = 512

// replayPositionKey is the index key that stores the journal position at which crash recovery
// starts to replay. It is the prefix of all internal keys, which View.Scan skips.
var replayPositionKey = layout.NodeRecordKey('J')

// These operation kinds appear only in journal frames (a frame stores one commit). Both mean Set,
// but the value is stored in the frame's body, apart from its key.
//
// opSetUncachedValue is for values that may bypass the page cache, and opSetLargeValue is for the
// others. opSetLargeValue values fill the body from the front, and opSetUncachedValue values fill
// it from the back. The uncached values thus form one contiguous range, and the operations keep
// their order.
const (
	opSetLargeValue    store.Kind = 3
	opSetUncachedValue store.Kind = 4
)

// takeNextValueSpan returns the journal location of the next large value of a commit, and the
// locations that remain. Values that may bypass the page cache are stored last, in reverse order.
// The function therefore takes from the end of spans if uncached is set, and from the front
// otherwise.
func takeNextValueSpan(spans []journal.ValueSpan, uncached bool) (journal.ValueSpan, []journal.ValueSpan) {
	if last := len(spans) - 1; uncached {
		return spans[last], spans[:last]
	}
	return spans[0], spans[1:]
}

// valuePlacement decides which values stay in the journal.
type valuePlacement struct {
	largeValueBytesMin int
	// journalsAllEntries keeps records out of the index, where one corrupt block fails the node.
	journalsAllEntries bool
}

func (p *valuePlacement) isInJournal(op *store.Op) bool {
	size := len(op.Head) + len(op.Value)
	return size >= p.largeValueBytesMin || size > 0 && p.journalsAllEntries && isLogEntryKey(op.Key) ||
		len(op.Head) > 0 && op.Head[0] == journal.PointerTag ||
		len(op.Head) == 0 && size > 0 && op.Value[0] == journal.PointerTag
}

// frameEncoder encodes a batch as a journal frame. Each operation is encoded as its kind, its key
// and its value (the end key, for a range deletion). Large values are collected separately, for the
// frame body.
type frameEncoder struct {
	placement           valuePlacement
	encodedOps          []byte
	largeValues         []journal.Value
	uncachedLargeValues []journal.Value
}

func (e *frameEncoder) encode(b *store.Batch) ([]byte, []journal.Value) {
	e.encodedOps = e.encodedOps[:0]
	e.largeValues = e.largeValues[:0]
	e.uncachedLargeValues = e.uncachedLargeValues[:0]
	for i := range b.Ops() {
		op := &b.Ops()[i]
		if op.Kind == store.Set && e.placement.isInJournal(op) {
			e.addLargeValue(op)
			continue
		}
		e.encodedOps = layout.AppendLengthPrefixed(append(e.encodedOps, byte(op.Kind)), op.Key)
		e.encodedOps = binary.AppendUvarint(e.encodedOps, uint64(len(op.Head)+len(op.Value)))
		e.encodedOps = append(append(e.encodedOps, op.Head...), op.Value...)
	}

	slices.Reverse(e.uncachedLargeValues)
	e.largeValues = append(e.largeValues, e.uncachedLargeValues...)
	return e.encodedOps, e.largeValues
}

func (e *frameEncoder) addLargeValue(op *store.Op) {
	kind := opSetLargeValue
	list := &e.largeValues
	if op.Cold {
		kind = opSetUncachedValue
		list = &e.uncachedLargeValues
	}
	e.encodedOps = layout.AppendLengthPrefixed(append(e.encodedOps, byte(kind)), op.Key)
	*list = append(*list, journal.Value{Header: op.Head, Data: op.Value, SkipPageCache: op.Cold, Checksum: op.Checksum})
}

// releaseBuffers drops the encoder's references to the last batch's values. It also frees the
// buffer of encoded operations if that has grown unusually large.
func (e *frameEncoder) releaseBuffers() {
	clear(e.largeValues)
	clear(e.uncachedLargeValues)
	if cap(e.encodedOps) > reusedOpsBufferBytesMax {
		e.encodedOps = nil
	}
}

const reusedOpsBufferBytesMax = 1 << 20

// indexBatchBuilder converts a commit into a batch for the index, the key-value store that locates
// values in the journal. It replaces each large value with a pointer into the journal. It also
// records the journal position at which crash recovery must start to replay.
type indexBatchBuilder struct {
	batch           store.Batch
	encodedPointers []byte
	recorder        ledgerRecorder
}

func (p *indexBatchBuilder) reset(valueCount int) {
	p.batch.Reset()
	if need := valueCount*journal.PointerBytes + 8; cap(p.encodedPointers) < need {
		p.encodedPointers = make([]byte, 0, need+need/2)
	}
	// The capacity reserved above must be enough for the whole batch, because the batch holds
	// slices of this buffer.
	p.encodedPointers = p.encodedPointers[:0]
}

// buildFromFrame builds the index batch from a new or a replayed journal frame.
func (p *indexBatchBuilder) buildFromFrame(f *journal.Frame) error {
	p.reset(len(f.ValueSpans))
	d := layout.NewUnversionedDecoder("journal", f.EncodedOps)
	values := f.ValueSpans
	for !d.Invalid && len(d.Remaining) > 0 {
		kind := store.Kind(d.Remaining[0])
		d.Remaining = d.Remaining[1:]
		key := d.ReadBytes()
		switch {
		case (kind == opSetLargeValue || kind == opSetUncachedValue) && len(values) > 0:
			values = p.addJournalPointer(key, values, kind == opSetUncachedValue)
		case kind <= store.DeleteRange:
			addOp(&p.batch, store.Op{Kind: kind, Key: key, Value: d.ReadBytes()})
		default:
			d.Invalid = true
		}
	}

	if err := d.Err(); err != nil || len(values) > 0 {
		return fmt.Errorf("%w: cannot decode the write batch that ends at %v in the Raft log files",
			store.ErrDamaged, f.EndPosition)
	}

	p.recorder.record(&p.batch, f.EndPosition)
	p.setReplayPosition(f.EndPosition)
	return nil
}

// addJournalPointer adds an index write that maps key to the location of its value in the journal.
// It takes that location from spans, and returns the locations that remain.
func (p *indexBatchBuilder) addJournalPointer(
	key []byte, spans []journal.ValueSpan, uncached bool,
) []journal.ValueSpan {
	s, left := takeNextValueSpan(spans, uncached)
	from := len(p.encodedPointers)
	p.encodedPointers = s.AppendPointer(p.encodedPointers)
	p.batch.Set(key, p.encodedPointers[from:len(p.encodedPointers):len(p.encodedPointers)])
	return left
}

func (p *indexBatchBuilder) setReplayPosition(end journal.Position) {
	from := len(p.encodedPointers)
	p.encodedPointers = binary.BigEndian.AppendUint64(p.encodedPointers, uint64(end))
	p.batch.Set(replayPositionKey, p.encodedPointers[from:])
}

// LoadReplayPosition returns the journal position at which replay must start. The index already
// contains all commits before that position.
func LoadReplayPosition(index store.KV) (journal.Position, error) {
	v, err := index.View()
	if err != nil {
		return 0, err
	}

	value, err := v.Get(replayPositionKey)
	if err := closeView(v, err); err == store.ErrNotFound {
		return 0, nil
	} else if err != nil {
		return 0, err
	}

	if len(value) != 8 {
		return 0, fmt.Errorf("%w: cannot tell where to start replaying the Raft log files: "+
			"the stored position is %d bytes long instead of 8", store.ErrDamaged, len(value))
	}
	return journal.Position(binary.BigEndian.Uint64(value)), nil
}

// closeView closes v and returns the error from Close if there is one, or else err.
func closeView(v store.View, err error) error {
	if closing := v.Close(); closing != nil {
		return closing
	}
	return err
}

// addOp adds op to a batch for the index, which ignores Op.Cold.
func addOp(b *store.Batch, op store.Op) {
	switch op.Kind {
	case store.Set:
		b.SetParts(op.Key, op.Head, op.Value)
	case store.Delete:
		b.Delete(op.Key)
	case store.DeleteRange:
		b.DeleteRange(op.Key, op.Value)
	}
}
