package store

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
)

// gatheredBytesMax of keys and values are some 4,000 operations, which take Pebble a few milliseconds.
const gatheredBytesMax = 256 << 10

// gatherer holds commits back from an Index until somebody looks at it. The journal has made them durable, so nothing else waits for
// them. Of the seven keys that an entry sets, five are set again by a later one, and Pebble pays for each a walk through a skiplist
// that is in no cache of the processor. From here it gets the last value of each key, in the order of the keys.
//
// Invariant: the index gets whole commits, in their order.
type gatherer struct {
	index Index

	mu      sync.Mutex
	held    []heldOp
	data    []byte // their keys and values
	batch   Batch
	failure error // the index lacks a commit: nobody may see it any more
}

// heldOp is a Set or a Delete, by where its key and its value begin, and where it ends, in gatherer.data.
type heldOp struct {
	kind            Kind
	key, value, end int
}

// add takes a commit, whose slices are free again at once.
func (g *gatherer) add(b *Batch) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.data)+b.Bytes() > gatheredBytesMax || slices.ContainsFunc(b.Ops(), deletesRange) {
		return g.release(b)
	}
	for _, op := range b.Ops() {
		at := len(g.data)
		g.data = append(append(append(g.data, op.Key...), op.Head...), op.Value...)
		g.held = append(g.held, heldOp{op.Kind, at, at + len(op.Key), len(g.data)})
	}
	return g.failure
}

// deletesRange says that no other operation may change places with op.
func deletesRange(op Op) bool { return op.Kind == DeleteRange }

// release gives the index what is held, and behind it one more commit as it is.
func (g *gatherer) release(then *Batch) error {
	g.fill()
	g.batch.Merge(then)
	if g.failure == nil && len(g.batch.Ops()) > 0 {
		g.failure = g.index.Apply(&g.batch)
	}
	g.batch.Reset()
	g.held, g.data = g.held[:0], g.data[:0]
	return g.failure
}

// fill puts the last operation on each key into the batch.
func (g *gatherer) fill() {
	slices.SortFunc(g.held, func(a, b heldOp) int { return cmp.Or(bytes.Compare(g.key(a), g.key(b)), b.key-a.key) })
	for i, op := range g.held {
		if i == 0 || !bytes.Equal(g.key(op), g.key(g.held[i-1])) {
			g.batch.add(Op{Kind: op.kind, Key: g.key(op), Value: g.data[op.value:op.end]})
		}
	}
}

func (g *gatherer) key(op heldOp) []byte { return g.data[op.key:op.value] }

// catchUp returns when the index has all that was added before.
func (g *gatherer) catchUp() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.release(new(Batch))
}

// View shows all that was added before.
func (g *gatherer) View() (View, error) {
	if err := g.catchUp(); err != nil {
		return nil, err
	}
	return g.index.View()
}

// Flush makes durable all that was added before.
func (g *gatherer) Flush() error {
	if err := g.catchUp(); err != nil {
		return err
	}
	return g.index.Flush()
}

// Close closes the index. What was not flushed is for the next replay.
func (g *gatherer) Close() error { return g.index.Close() }
