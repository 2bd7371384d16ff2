package acl

import (
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/sortedmap"
)

// Rules is an immutable set of ACLs. The zero value is the empty set. A change copies only the ACLs of
// the principals that it affects.
type Rules struct {
	byPrincipal sortedmap.Map[string, *principalRules]
	// spellings lists, in ascending order, the principals that stand for each distinguished name, under
	// its canonical form.
	spellings sortedmap.Map[string, []string]
	// deniedGroups lists, in ascending order, the group principals that have a deny ACL.
	deniedGroups []string
	count        int
}

// principalRules holds the ACLs of one principal, sorted by Rule.compare.
type principalRules struct {
	rules []Rule
	// denies holds only the deny ACLs. It is nil if there is none.
	denies *principalRules
	// isShared means that a caller can have this principal besides its user name.
	isShared bool
	// prefixLengthBitset speeds up the search for ACLs with a prefix pattern. Bit n is set if one
	// of the ACLs has a prefix of n bytes. A lookup tries only those prefix lengths.
	prefixLengthBitset [(NameBytesMax + 64) / 64]uint64
}

// New returns the set of the given ACLs.
func New(all []Rule) *Rules { return new(Rules).With(all...) }

// Groups returns the group principals that have ACLs, in ascending order.
func (r *Rules) Groups() (groups []string) {
	for principal := range r.byPrincipal.All {
		if strings.HasPrefix(principal, GroupPrefix) {
			groups = append(groups, principal)
		}
	}
	return groups
}

// DeniedGroups returns the group principals that have a deny ACL, in ascending order. The caller must not
// modify them.
func (r *Rules) DeniedGroups() []string { return r.deniedGroups }

func (r *Rules) isDeniedGroup(principal string) bool {
	return strings.HasPrefix(principal, GroupPrefix) && r.rulesOf(principal).denies != nil
}

// NameBytesMax limits the name in a pattern. Kafka topic names have at most 249 bytes.
const NameBytesMax = 255

// Len returns the number of ACLs.
func (r *Rules) Len() int { return r.count }

// All yields all ACLs, sorted by principal.
func (r *Rules) All(yield func(Rule) bool) {
	for own := range r.byPrincipal.Values() {
		for _, rule := range own.rules {
			if !yield(rule) {
				return
			}
		}
	}
}

// List returns all ACLs, sorted by principal.
func (r *Rules) List() []Rule { return slices.AppendSeq(make([]Rule, 0, r.count), r.All) }

// Has reports whether the set contains rule.
func (r *Rules) Has(rule Rule) bool {
	_, ok := r.rulesOf(rule.Principal).find(rule)
	return ok
}

// Of returns the ACLs of exactly this principal. The caller must not modify them.
func (r *Rules) Of(principal string) []Rule { return r.rulesOf(principal).rules }

// DeniesOf returns the deny ACLs of exactly this principal. The caller must not modify them.
func (r *Rules) DeniesOf(principal string) []Rule {
	if denies := r.rulesOf(principal).denies; denies != nil {
		return denies.rules
	}
	return nil
}

func (r *Rules) rulesOf(principal string) *principalRules {
	if o, ok := r.byPrincipal.Get(principal); ok {
		return o
	}
	return noRules
}

var noRules = new(principalRules)

func (o *principalRules) find(rule Rule) (int, bool) {
	return slices.BinarySearchFunc(o.rules, rule, Rule.compare)
}

// With returns a set that also has the given ACLs.
func (r *Rules) With(rules ...Rule) *Rules { return r.withMembership(rules, true) }

// Without returns a set that lacks the given ACLs.
func (r *Rules) Without(rules ...Rule) *Rules { return r.withMembership(rules, false) }

func (r *Rules) withMembership(rules []Rule, isMember bool) *Rules {
	byPrincipal := map[string][]Rule{}
	for _, rule := range rules {
		if r.Has(rule) != isMember {
			byPrincipal[rule.Principal] = append(byPrincipal[rule.Principal], rule)
		}
	}
	if len(byPrincipal) == 0 {
		return r
	}

	next := *r
	for _, principal := range slices.Sorted(maps.Keys(byPrincipal)) {
		changed := byPrincipal[principal]
		slices.SortFunc(changed, Rule.compare)
		next.setRulesOf(principal, toggleRules(r.Of(principal), slices.Compact(changed)))
	}
	return &next
}

// toggleRules returns the ACLs that are in exactly one of two sorted lists, in order.
func toggleRules(existing, changed []Rule) []Rule {
	result := make([]Rule, 0, len(existing)+len(changed))
	for _, rule := range changed {
		i, found := slices.BinarySearchFunc(existing, rule, Rule.compare)
		result = append(result, existing[:i]...)
		if found {
			i++
		} else {
			result = append(result, rule)
		}
		existing = existing[i:]
	}
	return append(result, existing...)
}

// setRulesOf replaces the ACLs of a principal in a set that is not published yet.
func (r *Rules) setRulesOf(principal string, rules []Rule) {
	before := r.Of(principal)
	r.count += len(rules) - len(before)
	if len(rules) == 0 {
		r.byPrincipal = r.byPrincipal.Without(principal)
	} else {
		r.byPrincipal = r.byPrincipal.With(principal, newPrincipalRules(rules))
	}

	r.deniedGroups = withElement(r.deniedGroups, principal, r.isDeniedGroup(principal))
	if name, ok := DistinguishedNameOf(principal); ok {
		spellings := withElement(r.spellingsOf(name), principal, len(rules) > 0)
		if len(spellings) == 0 {
			r.spellings = r.spellings.Without(name.canonical)
		} else {
			r.spellings = r.spellings.With(name.canonical, spellings)
		}
	}
}

func (r *Rules) spellingsOf(name DistinguishedName) []string {
	spellings, _ := r.spellings.Get(name.canonical)
	return spellings
}

// withElement returns a sorted list that has or lacks s. It does not modify its argument.
func withElement(sorted []string, s string, isMember bool) []string {
	switch i, found := slices.BinarySearch(sorted, s); {
	case found == isMember:
		return sorted
	case found:
		return slices.Concat(sorted[:i], sorted[i+1:])
	default:
		return slices.Concat(sorted[:i], []string{s}, sorted[i:])
	}
}

func newPrincipalRules(rules []Rule) *principalRules {
	o := &principalRules{rules: rules}
	if len(rules) > 0 {
		principal := rules[0].Principal
		_, isCertificate := DistinguishedNameOf(principal)
		o.isShared = isCertificate || principal == AnyPrincipal || strings.HasPrefix(principal, GroupPrefix)
	}

	var denies []Rule
	for _, rule := range rules {
		if rule.Prefixed {
			o.prefixLengthBitset[len(rule.Name)/64] |= 1 << (len(rule.Name) % 64)
		}
		if rule.Deny {
			denies = append(denies, rule)
		}
	}

	if len(denies) > 0 {
		o.denies = &principalRules{rules: denies, prefixLengthBitset: o.prefixLengthBitset}
	}
	return o
}

// forEachRuleMatching calls f for each ACL whose pattern matches the resource, until f returns
// false.
func (o *principalRules) forEachRuleMatching(resource Resource, f func(Rule) bool) {
	if !o.forEachRuleWithPattern(Pattern{Resource: resource}, f) ||
		resource.Name != AnyName && !o.forEachRuleWithPattern(Pattern{Resource: Resource{resource.Kind, AnyName}}, f) {
		return
	}

	for n := 1; n <= min(len(resource.Name), NameBytesMax); n++ {
		if o.prefixLengthBitset[n/64]&(1<<(n%64)) != 0 &&
			!o.forEachRuleWithPattern(Pattern{Resource{resource.Kind, resource.Name[:n]}, true}, f) {
			return
		}
	}
}

// forEachRuleWithPattern calls f for each ACL with exactly the pattern p. It stops and returns
// false if f returns false.
func (o *principalRules) forEachRuleWithPattern(p Pattern, f func(Rule) bool) (more bool) {
	i, _ := slices.BinarySearchFunc(o.rules, p, func(r Rule, p Pattern) int { return r.Pattern.compare(p) })
	for ; i < len(o.rules) && o.rules[i].Pattern == p; i++ {
		if !f(o.rules[i]) {
			return false
		}
	}
	return true
}
