package registry

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// VersionsMax is an upper bound on the number of versions that a registry can store.
const VersionsMax = stateBytesMax / recordOverheadBytes

// Selection names the schemas that a copy of some topics needs.
type Selection struct {
	// Topics maps the name of each copied topic to its name in the target.
	Topics map[string]string
	// IDs and GUIDs are those that the copied records carry.
	IDs   []int
	GUIDs []string
	// All selects every subject, and the global configuration.
	All bool
}

// Missing returns the IDs and GUIDs of a selection that s does not have.
func (s *State) Missing(sel Selection) Selection {
	return Selection{
		IDs:   slices.DeleteFunc(slices.Clone(sel.IDs), func(id int) bool { return first(s.WithID(id)) != nil }),
		GUIDs: slices.DeleteFunc(slices.Clone(sel.GUIDs), func(guid string) bool { return s.WithGUID(guid) != nil }),
	}
}

// HasAny reports whether a selection includes a version of s.
func (s *State) HasAny(sel Selection) bool { return len(s.resolveSelection(sel).isSelected) > 0 }

// topicOfSubject inverts the subject name strategies, assuming that a record name has no dash. ok is
// false for a subject that is only a record name.
func topicOfSubject(subject string) (topic string, ok bool) {
	i := strings.LastIndexByte(subject, '-')
	return subject[:max(i, 0)], i > 0
}

// selectedVersions is a Selection that has been resolved in the source.
type selectedVersions struct {
	source *State
	// sourceSubjects maps each subject of the target to the subject of the source that it copies.
	sourceSubjects map[string]string
	isWhole        map[string]bool // by subject of the source
	// isRenamed holds the subjects of the source that keep their old name only for references.
	isRenamed    map[string]bool
	isSelected   map[*Version]bool
	isReferenced map[*Version]bool
}

func (s *State) resolveSelection(sel Selection) *selectedVersions {
	r := &selectedVersions{
		source: s, sourceSubjects: map[string]string{}, isWhole: map[string]bool{}, isRenamed: map[string]bool{},
		isSelected: map[*Version]bool{}, isReferenced: map[*Version]bool{},
	}
	renamed := map[string]string{}
	for v := range s.All(true) {
		topic, _ := topicOfSubject(v.Subject)
		name, isCopied := sel.Topics[topic]
		if isCopied || sel.All {
			r.addSubject(v.Subject)
		}
		if isCopied {
			renamed[name+v.Subject[len(topic):]] = v.Subject
			r.isRenamed[v.Subject] = name != topic && !sel.All
		}
	}

	for _, id := range sel.IDs {
		r.addCarried(slices.Collect(s.WithID(id)))
	}
	for _, guid := range sel.GUIDs {
		r.addCarried(slices.Concat(
			slices.Collect(s.scan(listByGUID(guid))), slices.Collect(s.scan(listByReplacedGUID(guid)))))
	}

	maps.Copy(r.sourceSubjects, renamed)
	return r
}

// addCarried selects among the versions that have an ID or GUID of a record. The subjects of other
// topics are left out, unless no other subject has the schema.
func (r *selectedVersions) addCarried(versions []*Version) {
	for _, v := range versions {
		if _, ok := topicOfSubject(v.Subject); !ok {
			r.addSubject(v.Subject)
		}
	}

	if len(versions) > 0 && !slices.ContainsFunc(versions, func(v *Version) bool { return r.isSelected[v] }) {
		r.add(versions[0])
	}
}

func (r *selectedVersions) addSubject(subject string) {
	if r.isWhole[subject] {
		return
	}

	r.isWhole[subject] = true
	for v := range r.source.scanSubject(listOf(true), subject) {
		r.add(v)
	}
}

// add selects v and its transitive references.
func (r *selectedVersions) add(v *Version) {
	for queue := []*Version{v}; len(queue) > 0; queue = queue[1:] {
		v := queue[0]
		if r.isSelected[v] {
			continue
		}

		r.isSelected[v] = true
		r.sourceSubjects[v.Subject] = v.Subject
		for _, ref := range v.References {
			if target := r.source.get(ref.Subject, ref.Version); target != nil {
				r.isReferenced[target] = true
				queue = append(queue, target)
			}
		}
	}
}

// sorted returns the selected versions in ascending order of ID.
func (r *selectedVersions) sorted() []*Version {
	return slices.SortedFunc(maps.Keys(r.isSelected), func(a, b *Version) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), compareRecordKeys(a.key(), b.key()))
	})
}
