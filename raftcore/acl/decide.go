package acl

import (
	"iter"
	"slices"
)

// Caller identifies the client that requests an operation.
type Caller struct {
	Principal string // in the form User:NAME
	Host      string // the client's IP address
	// Certificate is the subject of the certificate with which the client has authenticated, if any.
	Certificate DistinguishedName
	Groups      *Groups // a pointer keeps Caller comparable
	// HasUnknownGroups means that the client may be a member of any group. The deny ACLs of all groups apply.
	HasUnknownGroups bool
	// AnonymousIsUser lets the allow ACLs for AnyPrincipal admit AnonymousPrincipal, as they do below cluster
	// version 12.
	AnonymousIsUser bool
}

// Groups holds principals of the form Group:NAME.
type Groups []string

// All returns the principals. g may be nil.
func (g *Groups) All() []string {
	if g == nil {
		return nil
	}
	return *g
}

// applyingTo yields the ACLs that apply to a caller, one principal's at a time.
func (r *Rules) applyingTo(caller Caller) iter.Seq[*principalRules] {
	return func(yield func(*principalRules) bool) {
		for _, principals := range [...][]string{
			{caller.Principal}, r.spellingsOf(caller.Certificate), caller.Groups.All(),
		} {
			for _, principal := range principals {
				if rules, ok := r.byPrincipal.Get(principal); ok && !yield(rules) {
					return
				}
			}
		}

		if caller.HasUnknownGroups {
			for _, group := range r.deniedGroups {
				if !yield(r.rulesOf(group).denies) {
					return
				}
			}
		}

		everyone := r.rulesOf(AnyPrincipal)
		if caller.Principal == AnonymousPrincipal && !caller.AnonymousIsUser {
			everyone = everyone.denies
		}
		if everyone != nil {
			yield(everyone)
		}
	}
}

// Decision is the result of an authorization check. By is the ACL that decided it, or nil if none
// matched.
type Decision struct {
	Allowed bool
	By      *Rule
}

// Decide returns whether a caller may perform op on a resource.
func (r *Rules) Decide(caller Caller, op Operation, resource Resource) Decision {
	if resource.Kind == Subject {
		return r.decideSubject(caller, op, resource.Name)
	}
	return r.decideExactly(caller, op, resource)
}

func (r *Rules) decideExactly(caller Caller, op Operation, resource Resource) (d Decision) {
	for rules := range r.applyingTo(caller) {
		rules.forEachRuleMatching(resource, func(rule Rule) bool {
			switch {
			case rule.Deny && rule.appliesTo(caller, op):
				d = Decision{By: &rule}
				return false
			case !d.Allowed && rule.allows(caller, op):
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

// Everywhere returns whether a caller may perform op on every resource of a kind, including those
// that do not exist yet.
func (r *Rules) Everywhere(caller Caller, op Operation, kind Kind) Decision {
	for _, rule := range r.rulesForCaller(caller) {
		if rule.Deny && rule.Kind == kind && rule.appliesTo(caller, op) {
			return Decision{By: &rule}
		}
	}
	return r.Decide(caller, op, Resource{kind, AnyName})
}

// Somewhere decides whether a caller may perform op on at least one resource of the given type,
// whether or not that resource exists. That is the case if some name matches an allow ACL and no
// deny ACL.
func (r *Rules) Somewhere(caller Caller, op Operation, kind Kind) Decision {
	all := r.rulesForCaller(caller)
	for _, rule := range all {
		if rule.Kind != kind || !rule.allows(caller, op) {
			continue
		}

		denied := false
		for _, deny := range all {
			denied = denied || deny.Deny && deny.appliesTo(caller, op) && deny.IsSupersetOf(rule.Pattern)
		}

		if !denied {
			return Decision{Allowed: true, By: &rule}
		}
	}
	return Decision{}
}

// Overrides reports whether the given allow ACL would have no effect for principal, because a
// single deny ACL blocks everything that it grants. Overrides considers the deny ACLs of principal
// and of AnyPrincipal.
func (r *Rules) Overrides(principal string, allow Rule) (overridden bool) {
	for _, p := range []string{principal, AnyPrincipal} {
		r.rulesOf(p).forEachRuleMatching(allow.Resource, func(deny Rule) bool {
			overridden = overridden ||
				deny.Deny && deny.Host == AnyHost && (deny.Operation == All || deny.Operation == allow.Operation) &&
					deny.IsSupersetOf(allow.Pattern)
			return !overridden
		})
	}
	return overridden
}

func (r *Rules) rulesForCaller(caller Caller) (all []Rule) {
	for rules := range r.applyingTo(caller) {
		all = append(all, rules.rules...)
	}
	return all
}

// AllowsAnything reports whether any allow ACL names one of the caller's principals.
func (r *Rules) AllowsAnything(caller Caller) bool {
	return slices.ContainsFunc(r.rulesForCaller(caller), func(rule Rule) bool { return !rule.Deny })
}

// MayOnlyRead reports whether an ACL lets some principal read one resource, and none certainly lets it
// read the other from the same hosts. It ignores the exempt principals, and errs toward true.
func (r *Rules) MayOnlyRead(one, other Resource, exempt []string) (found bool) {
	for principal, rules := range r.byPrincipal.All {
		if slices.Contains(exempt, principal) {
			continue
		}

		rules.forEachRuleMatching(one, func(rule Rule) bool {
			found = found || !rule.Deny && rule.concernsRead() && !r.extendsTo(rule, other)
			return !found
		})
	}
	return found
}

func (r Rule) concernsRead() bool { return r.Operation == Read || r.Operation == All }

// extendsTo reports whether all callers that an allow ACL matches may read a resource.
func (r *Rules) extendsTo(allow Rule, resource Resource) bool {
	isAllowed, isDenied := false, false
	for principal, rules := range r.byPrincipal.All {
		if principal != allow.Principal && !rules.isShared && !r.rulesOf(allow.Principal).isShared {
			continue
		}

		rules.forEachRuleMatching(resource, func(rule Rule) bool {
			hasSameHosts := rule.Host == AnyHost || rule.Host == allow.Host && rule.HostRange == allow.HostRange
			hasSamePrincipals := principal == allow.Principal ||
				principal == AnyPrincipal && allow.Principal != AnonymousPrincipal
			isDenied = isDenied || rule.concernsRead() && rule.Deny
			isAllowed = isAllowed || rule.concernsRead() && hasSameHosts && hasSamePrincipals
			return true
		})
	}
	return isAllowed && !isDenied
}
