package tiering

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A foreign marker is an object named foreignMarkerPrefix, a PartitionPrefix and the lowest end offset of
// the partition's foreign index files. A leader cannot know whether those files or its own state are the
// true history, so it only marks them. The next claim deletes them.
const foreignMarkerPrefix = "foreign/"

// ErrForeignIndex is the problem of a partition whose index files contradict its state.
var ErrForeignIndex = errors.New("the bucket lists records or deletions that this partition does not have, so " +
	"this cluster is an outdated copy, or a clone has used the bucket. The partition uploads and deletes nothing. " +
	"To keep the bucket's history, stop this cluster. To replace it with this cluster's, run mrctl remote claim")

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
			isOwn := raftcore.Offset(n.LogStart) <= state.LogStart &&
				(end <= state.Remote.End || n.Start == n.End && end <= state.LogStart)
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

// markForeignIndexes writes the marker for a partition's foreign files.
func (s *Storage) markForeignIndexes(prefix string, foreign []remoteformat.IndexName) error {
	end := foreign[0].End
	for _, n := range foreign {
		end = min(end, n.End)
	}
	return s.writeToken(fmt.Sprint(foreignMarkerPrefix, prefix, end), 0)
}

// deleteMarkedIndexes can also delete files of the cluster itself, which the leaders write again after
// the claim.
func (s *Storage) deleteMarkedIndexes() error {
	if err := s.Bucket.List(foreignMarkerPrefix, func(marker string) error {
		var topicID uint64
		var index int
		var end int64
		if _, err := fmt.Sscanf(marker, foreignMarkerPrefix+"%d/%d/%d", &topicID, &index, &end); err != nil {
			return nil // not a marker
		}

		prefix := PartitionPrefix(topicID, index)
		names, _, err := s.listIndexes(prefix)
		if err != nil {
			return err
		}

		names = slices.DeleteFunc(names, func(n remoteformat.IndexName) bool { return n.End < end })
		if err := s.deleteIndexes(prefix, names); err != nil {
			return err
		}
		return s.Bucket.Delete(marker)
	}); err != nil {
		return fmt.Errorf("delete the index files of a clone: %w", err)
	}
	return nil
}

func randomPartOfName(o *partition.RemoteObject, prefix string) uint64 {
	name, _ := remoteformat.ParseObjectName(strings.TrimPrefix(o.Name, prefix)) // Upload has made the name
	return name.Random
}
