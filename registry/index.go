package registry

import (
	"cmp"
	"iter"
	"math"
	"strconv"

	"github.com/RaduBerinde/btreemap"
)

// list names a set of versions in State.versions. Each version is in several lists.
type list string

func listOf(withDeleted bool) list {
	if withDeleted {
		return "all"
	}
	return "live"
}

func listByID(id int) list              { return list("id " + strconv.Itoa(id)) }
func listByGUID(guid string) list       { return list("guid " + guid) }
func listByTextHash(hash string) list   { return list("text " + hash) }
func listByNormalHash(hash string) list { return list("normal " + hash) }

func listByReplacedGUID(guid string) list { return list("replaced guid " + guid) }

func listByReference(subject string, number int) list {
	return list("reference " + strconv.Itoa(number) + " " + subject)
}

func (v *Version) lists() []list {
	lists := []list{
		listOf(true), listByID(v.ID), listByGUID(v.guid), listByTextHash(v.textHash), listByNormalHash(v.normalHash),
	}
	if v.derivedGUID != v.guid {
		lists = append(lists, listByReplacedGUID(v.derivedGUID))
	}
	if !v.IsDeleted {
		lists = append(lists, listOf(false))
	}
	for _, r := range v.References {
		lists = append(lists, listByReference(r.Subject, r.Version))
	}
	return lists
}

type indexKey struct {
	list    list
	subject string
	number  int
}

func compareIndexKeys(a, b indexKey) int {
	if a.list != b.list {
		return cmp.Compare(a.list, b.list)
	}
	return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number))
}

func (s *State) storeVersion(v *Version) {
	s.removeVersion(v.Subject, v.Number)
	for _, l := range v.lists() {
		s.versions.ReplaceOrInsert(indexKey{l, v.Subject, v.Number}, v)
	}
}

func (s *State) removeVersion(subject string, number int) {
	if v := s.get(subject, number); v != nil {
		for _, l := range v.lists() {
			s.versions.Delete(indexKey{l, subject, number})
		}
	}
}

// get returns a version, which may be soft-deleted, or nil.
func (s *State) get(subject string, number int) *Version {
	_, v, _ := s.versions.Get(indexKey{listOf(true), subject, number})
	return v
}

// scan yields a list in ascending order of subject and version.
func (s *State) scan(l list) iter.Seq[*Version] {
	return valuesOf(s.versions.Ascend(btreemap.GE(indexKey{list: l}), btreemap.LT(indexKey{list: l + "\x00"})))
}

// scanSubject yields the versions of one subject in a list, newest first.
func (s *State) scanSubject(l list, subject string) iter.Seq[*Version] {
	newest := indexKey{l, subject, math.MaxInt32}
	return valuesOf(s.versions.Descend(btreemap.LE(newest), btreemap.GT(indexKey{l, subject, 0})))
}

func valuesOf(entries iter.Seq2[indexKey, *Version]) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		entries(func(_ indexKey, v *Version) bool { return yield(v) })
	}
}

func first(versions iter.Seq[*Version]) *Version {
	for v := range versions {
		return v
	}
	return nil
}
