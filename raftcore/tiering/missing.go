package tiering

import (
	"strings"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// unlistedObjectsMax limits the requests that one listing can cause.
	unlistedObjectsMax = 100
	// objectsPerView keeps each view of the store short.
	objectsPerView = 1000
)

// FindMissing lists a partition's objects, and passes the retained ones that are absent to CheckUnlisted.
func (s *Storage) FindMissing(r Replica, prefix string) error {
	return s.listAndCompare(r, prefix, func(string, ObjectName) error { return nil })
}

// listAndCompare is FindMissing, and also calls each for every object with records.
func (s *Storage) listAndCompare(r Replica, prefix string, each func(string, ObjectName) error) error {
	// An object that is committed during the listing may be missing from it.
	var before partition.Summary
	if err := r.withView(func(v store.View, keyPrefix []byte) (err error) {
		before, err = partition.LoadSummary(v, keyPrefix)
		return err
	}); err != nil {
		return err
	}

	listed := map[ObjectName]bool{}
	err := s.Bucket.List(prefix, func(name string) error {
		parsed, ok := parseNameUnder(prefix, name)
		if !ok {
			return nil
		}

		listed[parsed] = true
		return each(name, parsed)
	})
	if err != nil || s.CheckUnlisted == nil {
		return err
	}

	unlisted, err := findUnlisted(r, prefix, listed, before.Remote.End)
	for i := 0; i < len(unlisted) && err == nil; i++ {
		err = s.CheckUnlisted(unlisted[i])
	}
	return err
}

func parseNameUnder(prefix, name string) (ObjectName, bool) {
	last, hasPrefix := strings.CutPrefix(name, prefix)
	parsed, ok := ParseObjectName(last)
	return parsed, hasPrefix && ok
}

// findUnlisted returns the first retained objects before the offset end that are not in listed.
func findUnlisted(
	r Replica, prefix string, listed map[ObjectName]bool, end raftcore.Offset,
) (unlisted []*partition.RemoteObject, err error) {
	for next := raftcore.Offset(0); next < end && len(unlisted) < unlistedObjectsMax && err == nil; {
		err = r.withView(func(v store.View, keyPrefix []byte) error {
			state, err := partition.LoadSummary(v, keyPrefix)
			if err != nil {
				return err
			}

			from, count := max(next, state.LogStart), 0
			next = end
			return partition.ScanRemoteObjects(v, keyPrefix, from, func(o *partition.RemoteObject) bool {
				if parsed, _ := parseNameUnder(prefix, o.Name); o.To() <= end && !listed[parsed] {
					unlisted = append(unlisted, o)
				}

				if count++; count == objectsPerView {
					next = o.To()
				}
				return o.To() < next && len(unlisted) < unlistedObjectsMax
			})
		})
	}
	return unlisted, err
}
