package registry

import (
	"math"
	"slices"

	"github.com/RaduBerinde/btreemap"
)

// DeleteVersion deletes a version and returns its number. A caller that retries must pass that
// number instead of Latest, or it could delete two versions.
func (s *State) DeleteVersion(subject string, number int, isPermanent bool) (deleted int, c Change, err error) {
	v, err := s.Version(subject, number, isPermanent || number != Latest)
	switch {
	case err != nil:
		return 0, c, err
	case isPermanent && !v.IsDeleted:
		return 0, c, Errorf(VersionNotSoftDeleted,
			"version %d of subject %q must be soft-deleted before it is deleted permanently", v.Number, subject)
	case !isPermanent && v.IsDeleted:
		return 0, c, Errorf(VersionSoftDeleted,
			"version %d of subject %q is already soft-deleted; to remove it, set permanent=true", v.Number, subject)
	}

	if err := s.checkDeletable(v, isPermanent, ""); err != nil {
		return 0, c, err
	}

	switch {
	case isPermanent && len(slices.Collect(s.scanSubject(listOf(true), subject))) == 1:
		_, c, err = s.DeleteSubject(subject, true) // also frees the subject's other records
	case isPermanent:
		c.put(s, v.key(), nil)
	default:
		softDeleted := *v
		softDeleted.IsDeleted = true
		c.putVersion(s, &softDeleted)
	}
	return v.Number, c, err
}

// DeleteSubject deletes the versions and settings of a subject, and returns the version numbers.
func (s *State) DeleteSubject(subject string, isPermanent bool) (deleted []int, c Change, err error) {
	last := s.latest(subject, true)
	isLive := s.latest(subject, false) != nil
	switch {
	case last == nil:
		return nil, c, subjectNotFound(subject)
	case isPermanent && isLive:
		return nil, c, Errorf(SubjectNotSoftDeleted,
			"subject %q must be soft-deleted before it is deleted permanently", subject)
	case !isPermanent && !isLive:
		return nil, c, Errorf(SubjectSoftDeleted,
			"subject %q is already soft-deleted; to remove it, set permanent=true", subject)
	}

	for v := range s.scanSubject(listOf(isPermanent), subject) {
		if err := s.checkDeletable(v, isPermanent, subject); err != nil {
			return nil, c, err
		}
	}

	// A version that CLEAR_SUBJECT has removed needs a tombstone too. It would otherwise return
	// when compaction drops the earlier DELETE_SUBJECT record.
	from := btreemap.GE(recordKey{schemaKey, subject, 0})
	for key := range s.records.Ascend(from, btreemap.LE(recordKey{schemaKey, subject, math.MaxInt32})) {
		if isPermanent || s.get(subject, key.Version) == nil {
			c.put(s, key, nil)
		}
	}

	var value []byte
	if !isPermanent {
		value = encodeJSON(map[string]any{"subject": subject, "version": last.Number})
	}

	c.put(s, recordKey{Type: deleteSubjectKey, Subject: subject}, value)
	c.put(s, recordKey{Type: configKey, Subject: subject}, nil)
	c.put(s, recordKey{Type: modeKey, Subject: subject}, nil)

	deleted, err = s.VersionNumbers(subject, isPermanent)
	return deleted, c, err
}

// checkDeletable checks the mode, and the references from outside ignoredSubject. A soft-deleted
// referrer prevents a permanent deletion: it is still served by ID, and its meaning would change if
// the version number were used again.
func (s *State) checkDeletable(v *Version, isPermanent bool, ignoredSubject string) error {
	for referrer := range s.Referrers(v) {
		if referrer.Subject != ignoredSubject && (isPermanent || !referrer.IsDeleted) {
			return Errorf(ReferenceExists, "cannot delete version %d of subject %q: schema %d references it; "+
				"delete that schema in the same way first", v.Number, v.Subject, referrer.ID)
		}
	}
	return s.checkWritable(v.Subject)
}
