package engine

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// indexBufferBytesMax limits the total size of the keys and values in an indexBuffer. A full buffer
// holds about 4,000 operations, which Pebble applies in a few milliseconds.
const indexBufferBytesMax = 256 << 10

// indexBufferSlots is about the number of operations in a full indexBuffer.
const indexBufferSlots = 4096

// indexBuffer delays writes to a JournalIndex until the index is read or the buffer is full. The
// delay is safe, because the journal already makes commits durable.
//
// The purpose is to save CPU time. Each write costs Pebble a skiplist search, and most keys are
// soon overwritten: five of the seven keys that one Raft entry sets. The buffer writes only the
// last value of each key, in key order.
//
// Invariant: the index receives whole commits, in commit order. The indexWriter serializes the calls.
type indexBuffer struct {
	index JournalIndex

	ops           []bufferedOp
	keyValueBytes []byte // keys and values of ops
	sortedBatch   store.Batch
	// latestOp holds, by the hash of a key, the position in ops of the latest operation with that hash.
	// It is never cleared, so a position can be out of range or belong to another key.
	latestOp [indexBufferSlots]int32
	// First error from the index; after it, the index is missing a commit and must not be read.
	failure error
}

// bufferedOp is a buffered Set or Delete. Its offsets refer to indexBuffer.keyValueBytes.
type bufferedOp struct {
	kind                              store.Kind
	keyOffset, valueOffset, endOffset int
}

// bufferCommit buffers one commit, or applies it to the index if it cannot be buffered. The caller
// may reuse the slices in b as soon as bufferCommit returns.
func (g *indexBuffer) bufferCommit(b *store.Batch) error {
	if len(g.keyValueBytes)+b.Bytes() > indexBufferBytesMax || slices.ContainsFunc(b.Ops(), isRangeDeletion) {
		return g.applyBufferedOpsThenBatch(b)
	}

	for _, op := range b.Ops() {
		g.bufferOp(op)
	}
	return g.failure
}

// bufferOp overwrites the key's latest operation if op has the same kind and size, as a replica's
// applied state usually does. That leaves less to sort, and fills the buffer more slowly.
func (g *indexBuffer) bufferOp(op store.Op) {
	latest := &g.latestOp[xxhash.Sum64(op.Key)%indexBufferSlots]
	if int(*latest) < len(g.ops) {
		old := g.ops[*latest]
		value := g.keyValueBytes[old.valueOffset:old.endOffset]
		if old.kind == op.Kind && len(value) == len(op.Head)+len(op.Value) && bytes.Equal(g.keyOf(old), op.Key) {
			copy(value, op.Head)
			copy(value[len(op.Head):], op.Value)
			return
		}
	}

	*latest = int32(len(g.ops))
	at := len(g.keyValueBytes)
	g.keyValueBytes = append(append(append(g.keyValueBytes, op.Key...), op.Head...), op.Value...)
	g.ops = append(g.ops, bufferedOp{op.Kind, at, at + len(op.Key), len(g.keyValueBytes)})
}

// isRangeDeletion reports whether op is a range deletion, which must not be reordered with other
// operations.
func isRangeDeletion(op store.Op) bool { return op.Kind == store.DeleteRange }

// applyBufferedOpsThenBatch applies the buffered operations to the index. It then applies the
// operations of next, without reordering them.
func (g *indexBuffer) applyBufferedOpsThenBatch(next *store.Batch) error {
	g.buildSortedBatch()
	g.sortedBatch.Merge(next)
	if g.failure == nil && len(g.sortedBatch.Ops()) > 0 {
		g.failure = g.index.Apply(&g.sortedBatch)
	}

	g.sortedBatch.Reset()
	g.ops = g.ops[:0]
	g.keyValueBytes = g.keyValueBytes[:0]
	return g.failure
}

// buildSortedBatch adds the buffered operations to g.sortedBatch in key order. If a key has several
// operations, it adds only the last one.
func (g *indexBuffer) buildSortedBatch() {
	slices.SortFunc(g.ops, func(a, b bufferedOp) int {
		return cmp.Or(bytes.Compare(g.keyOf(a), g.keyOf(b)), b.keyOffset-a.keyOffset)
	})
	for i, op := range g.ops {
		if i == 0 || !bytes.Equal(g.keyOf(op), g.keyOf(g.ops[i-1])) {
			addOp(&g.sortedBatch, store.Op{Kind: op.kind, Key: g.keyOf(op),
				Value: g.keyValueBytes[op.valueOffset:op.endOffset]})
		}
	}
}

func (g *indexBuffer) keyOf(op bufferedOp) []byte {
	return g.keyValueBytes[op.keyOffset:op.valueOffset]
}

// applyBufferedOps applies all buffered operations to the index.
func (g *indexBuffer) applyBufferedOps() error { return g.applyBufferedOpsThenBatch(new(store.Batch)) }
