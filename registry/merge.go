package registry

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	// mergeBatchBytesMax limits one append of a merge, unless it has a single record.
	mergeBatchBytesMax = 512 << 10
	// plausibleIDDistance is how far above all known IDs an unknown ID is still reserved. Random bytes
	// can look like any ID, and must not use up the ID space.
	plausibleIDDistance = 1 << 24
)

// Merge returns the change that gives s the selected schemas of source, under their IDs. It fails if an
// ID or a referenced version has another schema in s. A large merge takes several changes: the caller
// must append the change and call Merge again, until the change is empty.
//
// If a subject has a history of its own in s, the versions that it lacks are added as soft-deleted ones.
// Consumers and schema validation then find them, and the subject's latest version stays the same.
func (s *State) Merge(source *State, sel Selection) (Change, error) {
	c, err := s.mergeAll(source, sel)

	size := 0
	for i, r := range c.records {
		size += r.Bytes()
		if i > 0 && size > mergeBatchBytesMax && !bytes.Equal(r.Value, c.records[i-1].Value) {
			c.records = c.records[:i] // the spellings of one key stay together
			break
		}
	}
	return c, err
}

func (s *State) mergeAll(source *State, sel Selection) (Change, error) {
	m := merger{target: s, selectedVersions: source.resolveSelection(sel), global: s.effectiveConfig("")}
	for _, v := range m.sorted() {
		if err := m.checkID(v.ID); err != nil {
			return Change{}, err
		}
	}

	config := source.settings(configKey, "")
	if sel.All && config != nil && s.settings(configKey, "") == nil && first(s.All(true)) == nil {
		m.change.put(s, recordKey{Type: configKey}, encodeJSON(config))
		m.global = source.effectiveConfig("")
	}

	for _, subject := range slices.Sorted(maps.Keys(m.sourceSubjects)) {
		if err := m.mergeSubject(subject); err != nil {
			return Change{}, err
		}
	}

	if m.change.IsEmpty() {
		return Change{}, nil
	}
	return m.change, s.checkCapacity(m.change)
}

type merger struct {
	*selectedVersions
	target *State
	global Fields // the target's global configuration after the change
	change Change
}

// checkID accepts an ID to which the source itself has given two schemas.
func (m *merger) checkID(id int) error {
	inSource := slices.Collect(m.source.WithID(id))
	for v := range m.target.WithID(id) {
		if !slices.ContainsFunc(inSource, v.decodesLike) {
			return Errorf(NotPermitted, "schema ID %d belongs to subject %.200q in the source, but to another schema, "+
				"of subject %.200q, in this cluster", id, inSource[0].Subject, v.Subject)
		}
	}
	return nil
}

// decodesLike reports whether two versions are known to be the same schema, without parsing them. Two
// spellings of a Protobuf file can number its messages differently.
func (v *Version) decodesLike(other *Version) bool {
	isSpelling := v.normalHash != "" && v.normalHash == other.normalHash &&
		normalHashHeaderOf(v.Type) == normalHashHeader
	return (v.textHash == other.textHash || isSpelling) && v.CountsMapEntries == other.CountsMapEntries &&
		canonicalJSON(v.otherFields[ruleSetField]) == canonicalJSON(other.otherFields[ruleSetField])
}

func (v *Version) hasIdentityOf(other *Version) bool {
	return other != nil && v.ID == other.ID && v.guid == other.guid
}

// mergedSubject describes a subject of the target before a merge.
type mergedSubject struct {
	name            string
	versions        []*Version
	hasLiveVersion  bool
	hasOwnHistory   bool // it has a version that the source lacks
	renumberingBase int  // above the version numbers of both registries
}

func (m *merger) mergeSubject(name string) error {
	from := m.sourceSubjects[name]
	subject := mergedSubject{
		name:            name,
		versions:        slices.Collect(m.target.scanSubject(listOf(true), name)),
		hasLiveVersion:  m.target.latest(name, false) != nil,
		renumberingBase: m.source.latest(from, true).Number,
	}
	for _, v := range subject.versions {
		subject.hasOwnHistory = subject.hasOwnHistory || !v.hasIdentityOf(m.source.get(from, v.Number))
		subject.renumberingBase = max(subject.renumberingBase, v.Number)
	}

	// The newest version comes first, so that an interrupted merge has no outdated latest version.
	var added []*Version
	for v := range m.source.scanSubject(listOf(true), from) {
		if !m.isSelected[v] || m.isRenamed[name] && name == from && !m.isReferenced[v] {
			continue
		}

		placed, err := m.place(v, &subject)
		if err != nil {
			return err
		}
		if placed != nil {
			added = append(added, placed)
		}
	}
	if len(added) == 0 {
		return nil
	}

	if !subject.hasLiveVersion && m.target.settings(configKey, name) == nil {
		m.copyConfig(from, name)
	}
	for _, v := range added {
		m.change.putVersion(m.target, v)
	}
	return m.target.checkWritable(name)
}

// place returns v as the target must store it, or nil if the subject has it.
func (m *merger) place(v *Version, subject *mergedSubject) (*Version, error) {
	placed := *v
	placed.Subject = subject.name
	placed.IsDeleted = v.IsDeleted || subject.hasLiveVersion && (subject.hasOwnHistory || m.wasWithdrawn(v, subject))
	mustBeLive := !v.IsDeleted && !subject.hasLiveVersion

	current := m.target.get(subject.name, v.Number)
	isReferenced := m.isReferenced[v] && subject.name == v.Subject
	switch {
	case v.hasIdentityOf(current) && !mustBeLive:
		return nil, nil
	case v.hasIdentityOf(current) || !subject.hasOwnHistory || isReferenced && current == nil:
		return &placed, nil
	case isReferenced && !v.decodesLike(current):
		return nil, Errorf(NotPermitted, "a schema references version %d of subject %.200q, which is schema %d in "+
			"the source, but the different schema %d in this cluster", v.Number, v.Subject, v.ID, current.ID)
	case slices.ContainsFunc(subject.versions, v.hasIdentityOf) && !mustBeLive:
		return nil, nil
	case v.Number > math.MaxInt32-subject.renumberingBase:
		return nil, Errorf(InvalidVersion, "subject %.200q has reached the highest version number", subject.name)
	}

	placed.Number += subject.renumberingBase
	return &placed, nil
}

// wasWithdrawn reports whether v would become the latest version of its subject in the registry that assigned its
// ID. An operator has then deleted it permanently.
func (m *merger) wasWithdrawn(v *Version, subject *mergedSubject) bool {
	isOwnVersion := m.target.marker.Origin == m.source.marker.Origin && subject.name == v.Subject &&
		m.target.HasPassed(v.ID)
	return isOwnVersion && v.Number > m.target.latest(subject.name, false).Number
}

// copyConfig also gives the subject the global settings of the source that differ in the target.
func (m *merger) copyConfig(from, name string) {
	config := Fields{}
	maps.Copy(config, m.source.settings(configKey, from))
	for field, value := range m.source.effectiveConfig(from) { // map order does not matter
		if !bytes.Equal(m.global[field], value) {
			config[field] = value
		}
	}

	if len(config) > 0 {
		config["subject"] = encodeJSON(name)
		m.change.put(m.target, recordKey{Type: configKey, Subject: name}, encodeJSON(config))
	}
}

// Supplement returns s with the selected IDs and GUIDs that only a later state of the same registry
// has, and with the highest ID of that state.
func (s *State) Supplement(later *State, sel Selection) (*State, error) {
	c, err := s.mergeAll(later, s.Missing(sel))
	if err != nil {
		return nil, err
	}

	next, err := s.withRecords(c.records)
	if err == nil {
		next.highestID = max(next.highestID, later.highestID)
	}
	return next, err
}

// CheckUnknownIDs fails if s has one of the IDs, which records from another registry carry.
func (s *State) CheckUnknownIDs(ids []int) error {
	for _, id := range ids {
		if v := first(s.WithID(id)); v != nil {
			return Errorf(NotPermitted, "records start with schema ID %d, whose schema the source does not have, "+
				"and this cluster would decode them with a schema of subject %.200q (plain binary data, such as "+
				"numbers, can look like an ID, and needs no schema)", id, v.Subject)
		}
	}
	return nil
}

// HasPassed reports whether the registry assigns only higher IDs.
func (s *State) HasPassed(id int) bool { return id <= s.highestID }

// ForeignIDs describes the IDs of another registry whose records are copied to this cluster.
type ForeignIDs struct {
	// Source is that registry, or an empty state if it is unknown.
	Source    *State
	ClusterID string
	// Unknown lists the IDs that the records carry and Source lacks.
	Unknown   []int
	NowMillis int64
}

// RecordsWithSkip returns the records of a merge for a client to append at s.NextOffset. If s could still
// assign one of the foreign IDs, they end with a marker that makes the registry skip ahead, as after any
// change of origin.
func (s *State) RecordsWithSkip(c Change, foreign ForeignIDs) []recordbatch.Record {
	source := foreign.Source
	now := Writer{NowMillis: foreign.NowMillis}.clockSeconds()
	last := source.highestID
	plausibleMax := max(last, s.highestID, int(now)) + plausibleIDDistance
	for _, id := range foreign.Unknown {
		if id <= plausibleMax {
			last = max(last, id)
		}
	}

	// No writer has this origin, because it has no topic ID.
	origin := Origin{ClusterID: cmp.Or(foreign.ClusterID, "unknown")}
	isCovered := s.marker.Origin == origin || s.marker.Origin == source.marker.Origin
	if !s.IsOwned() {
		isCovered = s.NextOffset > 0
	}
	if isCovered && last <= max(s.highestID, int(now)) {
		return c.records
	}

	marker := idMarker{LastID: int32(max(last, s.highestID)), ClockSeconds: now, Origin: origin}
	if s.IsOwned() {
		marker.ClockSeconds = s.marker.ClockSeconds
	}

	c.records = slices.Clone(c.records)
	c.put(s, recordKey{Type: noopKey}, encodeJSON(marker))
	return c.records
}
