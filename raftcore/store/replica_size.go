package store

import (
	"encoding/binary"
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// sizeScanBytesMax limits how much of the index is read to measure a key range. It is enough for
// about 200,000 log entries.
const sizeScanBytesMax = 8 << 20

// runKeyScanBytes is what a sealed run counts towards sizeScanBytesMax. It includes the gap before it.
const runKeyScanBytes = 256

// StoredSize is the total size of some keys and their values.
type StoredSize struct {
	Bytes uint64
	// Partial is true if not all keys were counted, so that Bytes is a lower bound.
	Partial bool
}

// addRange adds the keys in [lo, hi). It reads only the index.
func (s *StoredSize) addRange(v View, lo, hi []byte) (err error) {
	journaled, hasJournal := v.(*journaledView)
	if hasJournal {
		v = journaled.index.plain
	}

	scannedBytes := 0
	addPlain := func(r runindex.Range) (bool, error) {
		err := v.Scan(r.Lo, r.Hi, false, func(key, value []byte) bool {
			scannedBytes += len(key) + len(value)
			if span, ok := journal.ParsePointer(value); ok && hasJournal {
				s.Bytes += uint64(span.Length)
			}
			return scannedBytes < sizeScanBytesMax
		})
		return scannedBytes < sizeScanBytesMax, err
	}
	addRun := func(run runindex.Run) (bool, error) {
		s.Bytes += uint64(run.Bytes)
		scannedBytes += runKeyScanBytes
		return scannedBytes < sizeScanBytesMax, nil
	}

	if whole := (runindex.Range{Lo: lo, Hi: hi}); hasJournal {
		err = journaled.index.runs.Walk(whole, false, runindex.Visitor{Plain: addPlain, Sealed: addRun})
	} else {
		_, err = addPlain(whole)
	}

	s.Bytes += uint64(scannedBytes)
	s.Partial = s.Partial || err != nil || scannedBytes >= sizeScanBytesMax
	return err
}

// Size measures the data that the receiver of the snapshot has to store.
func (s *Snapshot) Size() (StoredSize, error) {
	firstUnapplied := binary.BigEndian.AppendUint64([]byte{keyKindEntry}, uint64(s.State.AppliedIndex)+1)
	stateMachine := s.keyWithSuffix([]byte{keyKindStateMachine})

	var size StoredSize
	if err := size.addRange(s.view, s.keyPrefix, s.keyWithSuffix(firstUnapplied)); err != nil {
		return size, err
	}

	err := size.addRange(s.view, stateMachine, prefixUpperBound(stateMachine))
	return size, err
}

// Size measures the data that installing a snapshot would delete, including that of replaced
// replicas.
func (l *Log) Size() (StoredSize, error) {
	v, err := l.kv.View()
	if err != nil {
		return StoredSize{Partial: true}, err
	}

	size, err := ReplicaSize(v, l.group, l.keyGeneration)
	return size, errors.Join(err, v.Close())
}

// ReplicaSize is like Log.Size, for a caller outside the replica's actor.
func ReplicaSize(v View, g raftcore.GroupID, generation uint64) (size StoredSize, err error) {
	lo, hi := olderGenerationsRange(g, generation+1)
	err = size.addRange(v, lo, hi)

	return size, err
}
