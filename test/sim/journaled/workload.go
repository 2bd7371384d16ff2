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
}

func otherKey(log, n int) []byte {
	return append(store.StateMachineKeyPrefix(raftcore.GroupID(log), 1), byte(n))
}

func entryKey(log, index int) []byte {
	key := store.StateMachineKeyPrefix(raftcore.GroupID(log), 1)
	key[len(key)-1] = 'L'
	return binary.BigEndian.AppendUint64(key, uint64(index))
}

func (w *workload) value(bytesMin int) []byte {
	return fmt.Appendf(nil, "%x%s", w.rnd.Uint32(), strings.Repeat(".", bytesMin+w.rnd.IntN(120)))
}

func (w *workload) nextBatch() *store.Batch {
	b := new(store.Batch)
	for range 1 + w.rnd.IntN(3) {
		w.addOperation(b, w.rnd.IntN(logCount))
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
	case n < 1: // the replica starts over with the same keys
		b.DeleteRange(entryKey(log, 0)[:9], entryKey(log+1, 0)[:9])
		*next = 0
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
			b.Set(entryKey(log, *next), w.value(largeValueBytesMin))
			*next += 1 + w.rnd.IntN(16) // gaps spread a short log over many key blocks
		}
	}
}
