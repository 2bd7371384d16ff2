package acl

// Caller is who wants to do something, and from where.
type Caller struct {
	Principal string // User:NAME
	Host      string // its IP address
}

// Decision is the answer, and the rule that it follows from; By is nil where there is none that matches.
type Decision struct {
	Allowed bool
	By      *Rule
}

// Decide says whether somebody may do something with a resource.
func (r *Rules) Decide(who Caller, op Operation, on Resource) (d Decision) {
	for _, principal := range []string{who.Principal, Everybody} {
		r.rulesOf(principal).matching(on, func(rule Rule) bool {
			switch {
			case rule.Deny && rule.about(who, op):
				d = Decision{By: &rule}
				return false
			case !d.Allowed && rule.allows(who, op):
				d = Decision{Allowed: true, By: &rule}
			}
			return true
		})
		if d.By != nil && d.By.Deny {
			return d
		}
	}
	return d
}

// Everywhere says whether somebody may do something with all resources of a kind, those included that there are not yet.
func (r *Rules) Everywhere(who Caller, op Operation, kind Kind) Decision {
	for _, rule := range r.about(who) {
		if rule.Deny && rule.Kind == kind && rule.about(who, op) {
			return Decision{By: &rule}
		}
	}
	return r.Decide(who, op, Resource{kind, Everything})
}

// Somewhere says whether there can be a resource of a kind with which somebody may do something: an allow that no deny takes back
// altogether.
func (r *Rules) Somewhere(who Caller, op Operation, kind Kind) Decision {
	all := r.about(who)
	for _, rule := range all {
		if rule.Kind != kind || !rule.allows(who, op) {
			continue
		}
		taken := false
		for _, deny := range all {
			taken = taken || deny.Deny && deny.about(who, op) && deny.covers(rule.Pattern)
		}
		if !taken {
			return Decision{Allowed: true, By: &rule}
		}
	}
	return Decision{}
}

// about returns the rules for somebody, and for everybody.
func (r *Rules) about(who Caller) []Rule {
	own, all := r.Of(who.Principal), r.Of(Everybody)
	if len(own) == 0 {
		return all
	}
	return append(own[:len(own):len(own)], all...)
}
