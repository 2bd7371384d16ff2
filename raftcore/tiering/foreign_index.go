package tiering

import (
	"strings"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// findForeignIndexes returns the files that list objects or a log start that the replica has not committed. Two
// histories never converge again, so a file's last object stands for all of its objects.
func findForeignIndexes(
	r Replica, prefix string, names []remoteformat.IndexName,
) (foreign []remoteformat.IndexName, err error) {
	err = r.withView(func(v store.View, keyPrefix []byte) error {
		state, err := partition.LoadSummary(v, keyPrefix)
		if err != nil {
			return err
		}

		for _, n := range names {
			end := raftcore.Offset(n.End)
			isOwn := end <= state.Remote.End && raftcore.Offset(n.LogStart) <= indexedLogStart(&state)
			if isOwn && n.Start < n.End && end > state.LogStart {
				isOwn = false
				if err := partition.ScanRemoteObjects(v, keyPrefix, end-1, func(o *partition.RemoteObject) bool {
					isOwn = o.To() == end && randomPartOfName(o, prefix) == n.LastObject
					return false
				}); err != nil {
					return err
				}
			}

			if !isOwn {
				foreign = append(foreign, n)
			}
		}
		return nil
	})
	return foreign, err
}

// deleteForeignIndexes deletes the named files that still contradict the replica's state.
func (s *Storage) deleteForeignIndexes(r Replica, prefix string, names []remoteformat.IndexName) error {
	foreign, err := findForeignIndexes(r, prefix, names)
	if err != nil || len(foreign) == 0 {
		return err
	}

	if err := s.CheckDelete(); err != nil {
		return err
	}
	return s.deleteIndexes(prefix, foreign)
}

func randomPartOfName(o *partition.RemoteObject, prefix string) uint64 {
	name, _ := remoteformat.ParseObjectName(strings.TrimPrefix(o.Name, prefix)) // Upload has made the name
	return name.Random
}
