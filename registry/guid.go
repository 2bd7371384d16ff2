package registry

import (
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const guidField = "guid"

var guidPattern = regexp.MustCompile(`^(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// GUID returns the identifier by which a record header can name the schema.
func (v *Version) GUID() string { return v.guid }

// IsForeign reports whether another registry has written v, or v could not be parsed.
func (v *Version) IsForeign() bool { return v.normalHash == "" && !v.CountsMapEntries }

// FormatGUID returns the text of a GUID.
func FormatGUID(b [16]byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// setGUIDs prefers the GUID that another registry has assigned.
func (v *Version) setGUIDs() {
	v.derivedGUID = v.deriveGUID()
	v.guid = cmp.Or(strings.ToLower(v.otherFields.Text(guidField)), v.derivedGUID)
}

// deriveGUID hashes what Confluent's registry does, whose older records have no stored GUID.
func (v *Version) deriveGUID() string {
	hash := md5.New()
	write := func(texts ...string) {
		for _, text := range texts {
			_, _ = io.WriteString(hash, text) // a hash returns no error
		}
	}

	write(v.Text)
	for _, r := range v.References {
		write(r.Name, r.Subject, string(binary.BigEndian.AppendUint32(nil, uint32(r.Version))))
	}

	if m, err := parseMetadata(v.otherFields[metadataField]); m != nil && err == nil {
		write("\x01")
		for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
			write(path)
			write(slices.Sorted(slices.Values(m.Tags[path]))...)
		}
		for _, key := range slices.Sorted(maps.Keys(m.Properties)) {
			write(key, string(m.Properties[key]))
		}
		write(slices.Sorted(slices.Values(m.Sensitive))...)
	}

	// These only need to give different GUIDs to different schemas.
	if v.HasRuleSet() {
		write(canonicalJSON(v.otherFields[ruleSetField]))
	}
	if v.Type == schema.JSON && !v.IsForeign() { // its text can be an Avro schema too
		write(string(v.Type))
	}
	if v.CountsMapEntries {
		write(countedEntriesHeader)
	}
	return FormatGUID([16]byte(hash.Sum(nil)))
}

// WithGUID returns the version with the lowest ID among those that have a GUID, or nil. A version
// also keeps the GUID that it had before a repeated import assigned another.
func (s *State) WithGUID(guid string) (found *Version) {
	guid = strings.ToLower(guid)
	for _, l := range []list{listByGUID(guid), listByReplacedGUID(guid)} {
		for v := range s.scan(l) {
			if v.ID <= cmp.Or(found, v).ID {
				found = v
			}
		}
		if found != nil {
			break
		}
	}
	return found
}

// importGUID adds the GUID to a version that an earlier import has stored without it.
func (s *State) importGUID(v *Version, r Request) (*Version, Change, error) {
	var change Change
	if r.ID <= 0 || r.GUID == "" || strings.EqualFold(r.GUID, v.guid) || s.effectiveMode(v.Subject) != modeImport {
		return v, change, nil
	}
	if v.otherFields[guidField] != nil {
		change.Warnings = []string{fmt.Sprintf("the schema keeps its GUID %s, instead of %s", v.guid, r.GUID)}
		return v, change, nil
	}

	updated := *v
	updated.otherFields = Fields{guidField: encodeJSON(r.GUID)}
	maps.Copy(updated.otherFields, v.otherFields)
	updated.setGUIDs()

	change.putVersion(s, &updated)
	return &updated, change, s.checkCapacity(change)
}
