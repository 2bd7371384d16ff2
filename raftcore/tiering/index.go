package tiering

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// objectsPerIndexMax keeps an index file below about 1 MiB.
const objectsPerIndexMax = 256

// IndexProgress is what the index files of a partition cover. The zero value means that it is unknown.
type IndexProgress struct {
	IsKnown bool
	// The files list all retained objects before End.
	LogStart, End raftcore.Offset
	// IsOwn means that the latest listing had no file that contradicts the replica's state. Until then, the
	// caller must neither upload nor sweep.
	IsOwn bool
	// IsForeign means that it had one. If the next update still finds one, it reports a conflict. A deposed
	// leader takes its successor's files for foreign, so the caller must first remain the leader for longer
	// than an election timeout.
	IsForeign bool
	// needsFile means that all files are from before a disaster recovery, so a restore refuses them.
	needsFile bool
}

// IsBehind reports whether UpdateIndex has work for a partition with the given state, whose leader has
// uploaded objects up to uploadedEnd.
func (p IndexProgress) IsBehind(state *partition.Summary, uploadedEnd raftcore.Offset) bool {
	return !p.IsKnown || p.needsFile || p.End < state.Remote.End || p.LogStart < indexedLogStart(state, uploadedEnd)
}

// indexedLogStart stays the same while no object has retained records, so that the retention of local records
// costs no request. Uncommitted objects count, because a restore reads them too.
func indexedLogStart(state *partition.Summary, uploadedEnd raftcore.Offset) raftcore.Offset {
	return min(state.LogStart, max(state.Remote.End, uploadedEnd))
}

// UpdateIndex writes at most one index file, so that a restore can tell which objects are committed and
// retained. If the progress is unknown, it lists the files first.
func (s *Storage) UpdateIndex(
	r Replica, prefix string, p IndexProgress, uploadedEnd raftcore.Offset,
) (IndexProgress, error) {
	hasConflict := s.Metadata().RemoteStorage().GetHasConflict()
	if !p.IsKnown {
		found, err := s.findIndexProgress(r, prefix)
		if err != nil {
			return p, err
		}

		if found.IsForeign && p.IsForeign {
			if !hasConflict {
				err = s.ReportConflict()
			}
			return found, cmp.Or(err, ErrForeignIndex)
		}
		p, uploadedEnd = found, math.MaxInt64 // an earlier leader may have uploaded any local record
	}

	// The files of two clones would describe two histories. Health reports the conflict.
	if hasConflict || p.IsForeign {
		return p, nil
	}

	var name remoteformat.IndexName
	var index *remoteformat.Index
	if err := r.withView(func(v store.View, keyPrefix []byte) (err error) {
		name, index, err = nextIndex(v, keyPrefix, prefix, p, uploadedEnd)
		return err
	}); err != nil || index == nil {
		return p, err
	}

	if err := s.CheckDescribe(); err != nil {
		return p, err
	}

	name.Recovery = s.Recovery
	data, err := index.Encode()
	if err == nil {
		err = s.Bucket.Put(prefix+name.String(), data)
	}
	if err != nil {
		return p, fmt.Errorf("write the index %s%s: %w", prefix, name, err)
	}
	return knownProgress(name.LogStart, name.End), nil
}

func knownProgress(logStart, end int64) IndexProgress {
	return IndexProgress{IsKnown: true, IsOwn: true, LogStart: raftcore.Offset(logStart), End: raftcore.Offset(end)}
}

// nextIndex returns a nil index if the files are up to date.
func nextIndex(
	v store.View, keyPrefix []byte, prefix string, p IndexProgress, uploadedEnd raftcore.Offset,
) (name remoteformat.IndexName, index *remoteformat.Index, err error) {
	state, err := partition.LoadSummary(v, keyPrefix)
	if err != nil || !p.IsBehind(&state, uploadedEnd) {
		return name, nil, err
	}

	logStart := max(p.LogStart, indexedLogStart(&state, uploadedEnd))
	from := max(p.End, logStart)
	name = remoteformat.IndexName{Start: int64(from), End: int64(from), LogStart: int64(logStart)}
	index = new(remoteformat.Index)
	err = partition.ScanRemoteObjects(v, keyPrefix, from, func(o *partition.RemoteObject) bool {
		if len(index.Objects) == 0 {
			name.Start = int64(o.From)
		}

		entry := remoteformat.Object{Name: strings.TrimPrefix(o.Name, prefix)}
		for _, section := range o.Sections {
			entry.Sections = append(entry.Sections, remoteformat.Section{Bytes: section.Bytes,
				Checksum: section.Checksum})
		}

		index.Objects = append(index.Objects, entry)
		name.End, name.LastObject = int64(o.To()), randomPartOfName(o, prefix)
		return len(index.Objects) < objectsPerIndexMax
	})
	return name, index, err
}

// listIndexes returns the names of a partition's index files, by their first offset.
func (s *Storage) listIndexes(prefix string) (current, ofEarlierRecoveries []remoteformat.IndexName, err error) {
	err = s.Bucket.List(prefix+remoteformat.IndexDirectory, func(name string) error {
		switch n, ok := remoteformat.ParseIndexName(strings.TrimPrefix(name, prefix)); {
		case ok && n.Recovery == s.Recovery:
			current = append(current, n)
		case ok && n.Recovery < s.Recovery:
			ofEarlierRecoveries = append(ofEarlierRecoveries, n)
		}
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list %s%s: %w", prefix, remoteformat.IndexDirectory, err)
	}

	slices.SortFunc(current, func(a, b remoteformat.IndexName) int { return cmp.Compare(a.Start, b.Start) })
	return current, ofEarlierRecoveries, nil
}

// findIndexProgress ends at the first offset that no file covers, so that a missing file is written again.
func (s *Storage) findIndexProgress(r Replica, prefix string) (IndexProgress, error) {
	if err := s.CheckUpload(); err != nil {
		return IndexProgress{}, err
	}

	names, ofEarlierRecoveries, err := s.listIndexes(prefix)
	if err != nil {
		return IndexProgress{}, err
	}

	foreign, err := findForeignIndexes(r, prefix, names)
	if err != nil {
		return IndexProgress{}, err
	}
	if len(foreign) > 0 {
		return IndexProgress{IsForeign: true}, s.markForeignIndexes(prefix, foreign)
	}

	logStart := remoteformat.HighestLogStart(names)
	end := logStart
	for _, n := range names {
		if n.Start <= end {
			end = max(end, n.End)
		}
	}

	p := knownProgress(logStart, end)
	p.needsFile = len(names) == 0 && len(ofEarlierRecoveries) > 0
	return p, nil
}

// deleteOldIndexes deletes the files that a restore no longer needs. It keeps one with the highest log start.
func (s *Storage) deleteOldIndexes(prefix string) error {
	names, ofEarlierRecoveries, err := s.listIndexes(prefix)
	if err != nil || len(names) == 0 {
		return err
	}

	logStart := remoteformat.HighestLogStart(names)
	isNeeded := func(n remoteformat.IndexName) bool {
		return n.LogStart == logStart || n.End > logStart && n.Start < n.End
	}

	return s.deleteIndexes(prefix, slices.Concat(slices.DeleteFunc(names, isNeeded), ofEarlierRecoveries))
}

func (s *Storage) deleteIndexes(prefix string, names []remoteformat.IndexName) error {
	for _, n := range names {
		if err := s.Bucket.Delete(prefix + n.String()); err != nil {
			return fmt.Errorf("delete the index %s%s: %w", prefix, n, err)
		}
	}
	return nil
}
