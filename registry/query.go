package registry

import (
	"cmp"
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// Latest is the version number that selects the newest version of a subject.
const Latest = -1

// All yields the versions in ascending order of subject and number.
func (s *State) All(withDeleted bool) iter.Seq[*Version] { return s.scan(listOf(withDeleted)) }

// WithID yields the versions that have a schema ID, including soft-deleted ones.
func (s *State) WithID(id int) iter.Seq[*Version] { return s.scan(listByID(id)) }

// InSubject returns a version of a subject, which may be soft-deleted, or nil. The version has the GUID,
// or the schema ID if the GUID is empty.
func (s *State) InSubject(subject string, id int, guid string) *Version {
	if guid == "" {
		return first(s.scanSubject(listByID(id), subject))
	}
	return cmp.Or(first(s.scanSubject(listByGUID(guid), subject)),
		first(s.scanSubject(listByReplacedGUID(guid), subject)))
}

// Referrers yields the versions that reference v directly, including soft-deleted ones.
func (s *State) Referrers(v *Version) iter.Seq[*Version] {
	return s.scan(listByReference(v.Subject, v.Number))
}

// isDuplicateID reports whether another registry has given an ID to two schemas.
func (s *State) isDuplicateID(id int, parse schema.Parser) bool {
	served := first(s.WithID(id))
	for v := range s.WithID(id) {
		if v.textHash != served.textHash && !s.areSpellings(served, v, parse) {
			return true
		}
	}
	return false
}

// areSpellings reports whether two versions are known to decode records alike.
func (s *State) areSpellings(a, b *Version, parse schema.Parser) bool {
	parsedA, errA := s.Parse(a, parse)
	parsedB, errB := s.Parse(b, parse)
	return errA == nil && errB == nil && a.hashWith(parsedA.NormalForm()) == b.hashWith(parsedB.NormalForm()) &&
		isAlike(schema.NumberingOf(parsedA), schema.NumberingOf(parsedB))
}

// DuplicateIDs returns the IDs that have two schemas, and a version that is not deleted, in ascending
// order.
func (s *State) DuplicateIDs(parse schema.Parser) (ids []int) {
	isChecked := map[int]bool{}
	for v := range s.All(false) {
		if !isChecked[v.ID] && s.isDuplicateID(v.ID, parse) {
			ids = append(ids, v.ID)
		}
		isChecked[v.ID] = true
	}

	slices.Sort(ids)
	return ids
}

// Schema returns a version that has a schema ID, from the given subject if possible. isCurrent must be
// true only if s was read to the end of the topic after the request arrived. Otherwise a miss returns
// ErrMayBeStale, because a 404 is fatal to a consumer.
func (s *State) Schema(id int, subject string, isCurrent bool) (*Version, error) {
	if v := cmp.Or(first(s.scanSubject(listByID(id), subject)), first(s.WithID(id))); v != nil {
		return v, nil
	}
	if !isCurrent {
		return nil, ErrMayBeStale
	}
	return nil, Errorf(SchemaNotFound, "schema %d not found", id)
}

// VersionNumbers returns the version numbers of a subject in ascending order.
func (s *State) VersionNumbers(subject string, withDeleted bool) (numbers []int, err error) {
	for v := range s.scanSubject(listOf(withDeleted), subject) {
		numbers = append(numbers, v.Number)
	}
	if numbers == nil {
		return nil, subjectNotFound(subject)
	}

	slices.Reverse(numbers)
	return numbers, nil
}

// Version returns one version of a subject. number may be Latest.
func (s *State) Version(subject string, number int, withDeleted bool) (*Version, error) {
	latest := s.latest(subject, withDeleted)
	if latest == nil {
		return nil, subjectNotFound(subject)
	}
	if number == Latest {
		return latest, nil
	}

	v := s.get(subject, number)
	if v == nil || v.IsDeleted && !withDeleted {
		return nil, Errorf(VersionNotFound, "version %d of subject %q not found", number, subject)
	}
	return v, nil
}

func (s *State) latest(subject string, withDeleted bool) *Version {
	return first(s.scanSubject(listOf(withDeleted), subject))
}

func subjectNotFound(subject string) error {
	return Errorf(SubjectNotFound, "subject %q not found", subject)
}

// IsReadable reports whether one of the versions is in a readable subject, or is referenced from
// such a subject, directly or indirectly. A consumer needs the references to decode its records.
func (s *State) IsReadable(versions iter.Seq[*Version], mayRead func(subject string) bool) bool {
	seen := map[*Version]bool{}
	for queue := []iter.Seq[*Version]{versions}; len(queue) > 0; queue = queue[1:] {
		for v := range queue[0] {
			if seen[v] {
				continue
			}
			if mayRead(v.Subject) {
				return true
			}

			seen[v] = true
			queue = append(queue, s.Referrers(v))
		}
	}
	return false
}
