package journaled

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	logCount           = 3
	otherKeysPerLog    = 4
	largeValueBytesMin = 32
)

// workload writes and deletes entries as Raft logs do.
type workload struct {
	rnd       *rand.Rand
	nextIndex [logCount]int
	nextRow   [logCount]int
	// gapOdds and deletionOdds are the inverse probabilities of a gap before an entry and of a
	// deletion.
	gapOdds, deletionOdds int
}

func otherKey(log, n int) []byte {
	return append(store.StateMachineKeyPrefix(raftcore.GroupID(log), 1), byte(n))
}

func entryKey(log, index int) []byte {
	key := store.StateMachineKeyPrefix(raftcore.GroupID(log), 1)
	key[len(key)-1] = 'L'
	return binary.BigEndian.AppendUint64(key, uint64(index))
}

func rowKey(log, row int) []byte {
	return binary.BigEndian.AppendUint64(otherKey(log, store.RowKeySpace), uint64(row))
}

func (w *workload) value(bytesMin int) []byte {
	return fmt.Appendf(nil, "%x%s", w.rnd.Uint32(), strings.Repeat(".", bytesMin+w.rnd.IntN(120)))
}

func (w *workload) nextBatch() *store.Batch {
	b := new(store.Batch)
	for range 1 + w.rnd.IntN(3) {
		if log := w.rnd.IntN(logCount); w.rnd.IntN(4) == 0 {
			w.addRowOperation(b, log)
		} else {
			w.addOperation(b, log)
		}
	}

	if w.rnd.IntN(4) == 0 {
		b.MarkCold()
	}
	return b
}

func (w *workload) addOperation(b *store.Batch, log int) {
	next := &w.nextIndex[log]
	index := w.rnd.IntN(*next + 1)
	switch n := w.rnd.IntN(100); {
	case n < 21 && w.rnd.IntN(w.deletionOdds) > 0:
	case n < 1:
		w.startOver(b, log)
	case n < 4: // a new leader replaces the end of the log
		b.DeleteRange(entryKey(log, index), otherKey(log, 0))
		*next = index
	case n < 7:
		b.DeleteRange(entryKey(log, 0), entryKey(log, index))
	case n < 11:
		b.DeleteRange(entryKey(log, w.rnd.IntN(index+1)), entryKey(log, index))
	case n < 21:
		b.Delete(entryKey(log, index))
	case n < 31:
		b.Set(entryKey(log, index), w.value(largeValueBytesMin))
	case n < 35:
		b.Delete(otherKey(log, w.rnd.IntN(otherKeysPerLog)))
	case n < 50:
		b.Set(otherKey(log, w.rnd.IntN(otherKeysPerLog)), w.value(0))
	default:
		for range 1 + w.rnd.IntN(4) {
			b.Set(entryKey(log, *next), w.value(largeValueBytesMin*w.rnd.IntN(2)))
			*next++
			if w.rnd.IntN(w.gapOdds) == 0 { // gaps spread a short log over many key blocks
				*next += w.rnd.IntN(16)
			}
		}
	}
}

// startOver deletes a log, whose keys are then used again.
func (w *workload) startOver(b *store.Batch, log int) {
	b.DeleteRange(entryKey(log, 0)[:9], entryKey(log+1, 0)[:9])
	w.nextIndex[log], w.nextRow[log] = 0, 0
}

// addRowOperation has few different values, so that a row often returns with its old one.
func (w *workload) addRowOperation(b *store.Batch, log int) {
	next := &w.nextRow[log]
	row := w.rnd.IntN(*next + 1)
	value := []byte{byte(w.rnd.IntN(2))}

	switch n := w.rnd.IntN(100); {
	case n < 25 && w.rnd.IntN(w.deletionOdds) > 0:
	case n < 1: // spans two logs
		b.DeleteRange(rowKey(log, row), entryKey(log+1, w.rnd.IntN(20)))
	case n < 6:
		b.DeleteRange(rowKey(log, 0), rowKey(log, row))
	case n < 10:
		b.DeleteRange(rowKey(log, row), otherKey(log, store.RowKeySpace+1))
		*next = row
	case n < 14:
		b.DeleteRange(append(rowKey(log, row), 0), append(rowKey(log, row+w.rnd.IntN(8)), 0))
	case n < 25:
		b.Delete(rowKey(log, row))
	case n < 33:
		b.Set(rowKey(log, row), value)
	case n < 35:
		b.Set(rowKey(log, row), w.value(0))
	case n < 37:
		b.Set(append(rowKey(log, row), 0), value)
	default:
		for range 1 + w.rnd.IntN(6) {
			b.Set(rowKey(log, *next), value)
			*next += 1 + w.rnd.IntN(3)
		}
	}
}

// randomKey returns a key, or a bound between keys.
func (w *workload) randomKey() []byte {
	log := w.rnd.IntN(logCount)
	key := entryKey(log, w.rnd.IntN(w.nextIndex[log]+2))
	if w.rnd.IntN(2) == 0 {
		key = rowKey(log, w.rnd.IntN(w.nextRow[log]+2))
	}

	switch w.rnd.IntN(8) {
	case 0:
		return append(key, 0)
	case 1:
		return key[:1+w.rnd.IntN(len(key))]
	}
	return key
}
