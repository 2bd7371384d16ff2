package store

import (
	"encoding/binary"
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// sizeScanBytesMax limits how much of the index is read to measure a key range. It is enough for
// about 200,000 log entries.
const sizeScanBytesMax = 8 << 20

// StoredSize is the total size of some keys and their values.
type StoredSize struct {
	Bytes uint64
	// Partial is true if not all keys were counted, so that Bytes is a lower bound.
	Partial bool
}

// addRange adds the keys in [lo, hi). It reads only the index.
func (s *StoredSize) addRange(v View, lo, hi []byte) (err error) {
	var part StoredSize
	if indexed, ok := v.(IndexedView); ok {
		part, err = indexed.MeasureRange(lo, hi, sizeScanBytesMax)
	} else {
		err = v.Scan(lo, hi, false, func(key, value []byte) bool {
			part.Bytes += uint64(len(key) + len(value))
			part.Partial = part.Bytes >= sizeScanBytesMax
			return !part.Partial
		})
	}

	s.Bytes += part.Bytes
	s.Partial = s.Partial || part.Partial || err != nil
	return err
}

// Size measures the data that the receiver of the snapshot has to store.
func (s *Snapshot) Size() (StoredSize, error) {
	firstUnapplied := binary.BigEndian.AppendUint64([]byte{layout.KeyKindEntry}, uint64(s.State.AppliedIndex)+1)
	stateMachine := s.keyWithSuffix([]byte{layout.KeyKindStateMachine})

	var size StoredSize
	if err := size.addRange(s.view, s.keyPrefix, s.keyWithSuffix(firstUnapplied)); err != nil {
		return size, err
	}

	err := size.addRange(s.view, stateMachine, layout.PrefixUpperBound(stateMachine))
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
