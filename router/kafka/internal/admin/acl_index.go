package admin

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// unindexedFiltersMax is the number of scans of all ACLs that cost about as much as indexing them.
const unindexedFiltersMax = 8

// aclIndex finds the ACLs that match the filters of one request, without testing each ACL against each
// filter.
type aclIndex struct {
	rules  *acl.Rules
	byName map[string][]acl.Rule // nil if the request has few filters
}

func newACLIndex(rules *acl.Rules, filterCount int) aclIndex {
	x := aclIndex{rules: rules}
	if filterCount > unindexedFiltersMax {
		x.byName = map[string][]acl.Rule{}
		for r := range rules.All {
			x.byName[r.Name] = append(x.byName[r.Name], r)
		}
	}
	return x
}

// selectMatching returns the ACLs that match the filter.
func (x aclIndex) selectMatching(f aclFilter) (matching []acl.Rule) {
	// CreateAcls stores hosts in canonical form, but the filter may use the client's original
	// spelling. Match both spellings.
	canonical := f
	if host, _, err := acl.ParseHost(handler.StringOrEmpty(f.host)); err == nil {
		canonical.host = &host
	}

	for r := range x.candidates(f) {
		if f.matches(r) || f.host != nil && canonical.matches(r) {
			matching = append(matching, r)
		}
	}
	return matching
}

// candidates yields the ACLs of the filter's principal or those of its name, whichever are fewer.
func (x aclIndex) candidates(f aclFilter) iter.Seq[acl.Rule] {
	all, count := x.rules.All, x.rules.Len()
	if f.principal != nil {
		own := x.rules.Of(*f.principal)
		all, count = slices.Values(own), len(own)
	}
	if x.byName == nil || f.resourceName == nil {
		return all
	}

	var lists [][]acl.Rule
	for _, name := range namesSelectedBy(*f.resourceName, f.pattern) {
		lists = append(lists, x.byName[name])
		count -= len(x.byName[name])
	}
	if count <= 0 {
		return all
	}
	return slices.Values(slices.Concat(lists...))
}

// namesSelectedBy returns the distinct names of the patterns that a filter for one name can select.
func namesSelectedBy(name string, pattern kmsg.ACLResourcePatternType) []string {
	if pattern != kmsg.ACLResourcePatternTypeMatch {
		return []string{name}
	}

	names := []string{acl.AnyName}
	for length := range min(len(name), acl.NameBytesMax) + 1 {
		if prefix := name[:length]; prefix != acl.AnyName {
			names = append(names, prefix)
		}
	}
	return names
}
