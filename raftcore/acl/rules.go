package acl

import (
	"maps"
	"slices"
)

// Rules are a set of rules. The zero value has none. They never change.
type Rules struct {
	of    map[string]*owned // by principal
	count int
}

// owned are the rules of one principal, in the order of compare.
type owned struct {
	rules []Rule
	// lengths has a bit for each length that a prefix has: names are looked up by these alone.
	lengths [(NameBytesMax + 64) / 64]uint64
}

// New returns a set of some rules. None is there twice.
func New(all []Rule) *Rules {
	byPrincipal := map[string][]Rule{}
	for _, rule := range all {
		byPrincipal[rule.Principal] = append(byPrincipal[rule.Principal], rule)
	}
	r := &Rules{of: make(map[string]*owned, len(byPrincipal)), count: len(all)}
	for principal, rules := range byPrincipal { // in any order: each has its own place
		slices.SortFunc(rules, Rule.compare)
		r.of[principal] = own(rules)
	}
	return r
}

// NameBytesMax bounds the names in patterns: Kafka's topics have 249 bytes at most.
const NameBytesMax = 255

// Len is how many rules there are.
func (r *Rules) Len() int { return r.count }

// List returns all rules, by principal.
func (r *Rules) List() []Rule {
	all := make([]Rule, 0, r.count)
	for _, principal := range slices.Sorted(maps.Keys(r.of)) {
		all = append(all, r.of[principal].rules...)
	}
	return all
}

// Has says whether a rule is there.
func (r *Rules) Has(rule Rule) bool {
	_, ok := r.rulesOf(rule.Principal).find(rule)
	return ok
}

// Of returns the rules that name a principal. They must not be written to.
func (r *Rules) Of(principal string) []Rule { return r.rulesOf(principal).rules }

func (r *Rules) rulesOf(principal string) *owned {
	if o, ok := r.of[principal]; ok {
		return o
	}
	return new(owned)
}

func (o *owned) find(rule Rule) (int, bool) {
	return slices.BinarySearchFunc(o.rules, rule, Rule.compare)
}

// With returns the rules and one more, which is not there yet.
func (r *Rules) With(rule Rule) *Rules {
	before := r.rulesOf(rule.Principal)
	i, _ := before.find(rule)
	return r.replace(rule.Principal, slices.Insert(slices.Clone(before.rules), i, rule))
}

// Without returns the rules but one, which is there.
func (r *Rules) Without(rule Rule) *Rules {
	before := r.rulesOf(rule.Principal)
	i, _ := before.find(rule)
	return r.replace(rule.Principal, slices.Delete(slices.Clone(before.rules), i, i+1))
}

func (r *Rules) replace(principal string, rules []Rule) *Rules {
	next := &Rules{of: maps.Clone(r.of), count: r.count - len(r.rulesOf(principal).rules) + len(rules)}
	if next.of == nil {
		next.of = map[string]*owned{}
	}
	if next.of[principal] = own(rules); len(rules) == 0 {
		delete(next.of, principal)
	}
	return next
}

func own(rules []Rule) *owned {
	o := &owned{rules: rules}
	for _, rule := range rules {
		if rule.Prefixed {
			o.lengths[len(rule.Name)/64] |= 1 << (len(rule.Name) % 64)
		}
	}
	return o
}

// matching calls f for the rules whose pattern matches a resource, until f returns false.
func (o *owned) matching(on Resource, f func(Rule) bool) {
	if !o.at(Pattern{Resource: on}, f) || on.Name != Everything && !o.at(Pattern{Resource: Resource{on.Kind, Everything}}, f) {
		return
	}
	for n := 1; n <= min(len(on.Name), NameBytesMax); n++ {
		if o.lengths[n/64]&(1<<(n%64)) != 0 && !o.at(Pattern{Resource{on.Kind, on.Name[:n]}, true}, f) {
			return
		}
	}
}

// at calls f for the rules that have just this pattern.
func (o *owned) at(p Pattern, f func(Rule) bool) (more bool) {
	i, _ := slices.BinarySearchFunc(o.rules, p, func(r Rule, p Pattern) int { return r.Pattern.compare(p) })
	for ; i < len(o.rules) && o.rules[i].Pattern == p; i++ {
		if !f(o.rules[i]) {
			return false
		}
	}
	return true
}
