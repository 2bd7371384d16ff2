package tiering

import (
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Sweep deletes the objects of a partition that were already garbage at a committed mark. It leaves
// objects whose names it does not recognize. Like FindMissing, it also looks for missing objects.
func (s *Storage) Sweep(r Replica, prefix string, mark partition.SweepMark) error {
	if err := s.CheckDelete(); err != nil {
		return err
	}

	err := s.listAndCompare(r, prefix, func(name string, parsed ObjectName) error {
		isGarbage := false
		err := r.withView(func(v store.View, keyPrefix []byte) (err error) {
			isGarbage, err = s.isGarbage(v, keyPrefix, name, parsed, mark)
			return err
		})
		if err != nil || !isGarbage {
			return err
		}
		return s.deleteObject(name)
	})
	if err != nil {
		return err
	}
	return s.deleteOldIndexes(prefix)
}

// isGarbage reports whether an object had expired at the mark, or is an orphan that can never be
// committed (see partition.Offload).
func (s *Storage) isGarbage(
	v store.View, keyPrefix []byte, name string, n ObjectName, mark partition.SweepMark,
) (bool, error) {
	state, err := partition.LoadSummary(v, keyPrefix)
	if err != nil {
		return false, err
	}
	if state.Remote.Mark != mark { // the store has not caught up, or a later leader has swept
		return false, partition.ErrStaleOffload
	}

	if n.Recovery != s.Recovery {
		// The object may hold the last copy of records that a disaster recovery has lost. If the
		// partition was created again after them, they precede its log start without having expired.
		isOfThisLog := state.Remote.End > 0 && n.From >= state.Remote.First
		return n.Recovery < s.Recovery && isOfThisLog && n.To <= mark.LogStart, nil
	}

	if n.To <= mark.LogStart {
		return true, nil
	}
	if n.From >= mark.RemoteEnd || n.To <= state.LogStart {
		return false, nil // the object may yet be committed, or has expired only since the mark
	}

	isListed := false
	err = partition.ScanRemoteObjects(v, keyPrefix, n.To-1, func(o *partition.RemoteObject) bool {
		isListed = o.Name == name
		return false
	})
	return !isListed, err
}
