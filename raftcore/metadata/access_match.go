package metadata

import (
	"cmp"
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// This file detects ACLs that are well-formed but never match a request. Only the APIs reject them.
// The state machine must accept them, because earlier builds wrote them to logs, stores and backups.

// NormalizeNewRule prepares an ACL that is about to be added. It puts the host in canonical form,
// and sets HostRange if the host is a CIDR range. It returns an *InvalidError if the ACL would
// never match. The ACL must have passed ValidateRule.
func NormalizeNewRule(r acl.Rule) (acl.Rule, error) {
	host, hostRange, err := acl.ParseHost(r.Host)
	if err != nil {
		return r, invalidFieldErrorf("host", "%v", err)
	}
	r.Host, r.HostRange = host, hostRange
	return r, cmp.Or(checkPrincipalCanMatch(r.Principal), checkPatternCanMatch(r.Pattern))
}

// WhyRuleNeverMatches returns the reason why a stored ACL never matches, or "" if the ACL works.
func WhyRuleNeverMatches(r acl.Rule) string {
	normalized, err := NormalizeNewRule(r)
	var invalid *InvalidError
	switch {
	case errors.As(err, &invalid):
		return invalid.Reason
	case normalized.HostRange.IsSet() && !r.HostRange.IsSet():
		return "the CIDR range " + r.Host + " was stored before ACLs supported ranges, and stays inactive until the ACL is added again"
	case normalized.Host != r.Host:
		return "the host is not written in its canonical form, " + normalized.Host
	}
	return ""
}

// checkRuleSupported returns an error if a cluster at version v cannot store the ACL.
func checkRuleSupported(r acl.Rule, v raftcore.Version) error {
	if r.HostRange.IsSet() && !v.Has(raftcore.FeatureACLHostRanges) {
		return invalidFieldErrorf("host", "cluster version %d does not support the CIDR range %s in an ACL; upgrade all nodes, then run mrctl cluster finalize", v, r.Host)
	}
	if r.Kind == acl.TransactionalID && !v.Has(raftcore.FeatureTransactions) {
		return invalidFieldErrorf("kind", "cluster version %d does not support ACLs on transactional IDs; upgrade all nodes, then run mrctl cluster finalize", v)
	}
	return CheckPrincipalSupported(r.Principal, v)
}

func checkPrincipalCanMatch(principal string) error {
	user, _ := UserOf(principal)
	switch {
	case strings.HasPrefix(user, PrincipalOf("")):
		return invalidFieldErrorf("principal", "the principal %.80q has the prefix User: twice", principal)
	case hasInvisibleCharacter(user):
		return invalidFieldErrorf("principal", "the principal %.80q contains a byte order mark or invalid UTF-8", principal)
	}
	return nil
}

func checkPatternCanMatch(p acl.Pattern) error {
	switch {
	// A consumer group ID or transactional ID may contain any character, so every name can match.
	case p.Kind != acl.Topic, p.Name == acl.AnyName && !p.Prefixed:
		return nil
	case strings.Contains(p.Name, "*"):
		return invalidFieldErrorf("name", "the * in the %s name %.80q is an ordinary character, not a wildcard; an ACL can match one name, all names (*), or a prefix (NAME* in mrctl, the pattern type PREFIXED without * in Kafka)", p.Kind, p.Name)
	case hasInvisibleCharacter(p.Name):
		return invalidFieldErrorf("name", "the %s name %.80q contains a control character, a byte order mark or invalid UTF-8", p.Kind, p.Name)
	// The prefixes "." and ".." are not topic names themselves, but can begin one.
	case !p.Prefixed || p.Name != "." && p.Name != "..":
		return ValidateTopicName(p.Name)
	}
	return nil
}

// hasInvisibleCharacter reports whether name contains the kind of character that comes from reading
// a file with the wrong encoding or line ending.
func hasInvisibleCharacter(name string) bool {
	return !utf8.ValidString(name) || strings.ContainsFunc(name, func(c rune) bool { return unicode.IsControl(c) || c == '\uFEFF' })
}

// RulesToRemove returns the stored ACLs that a request to remove r should delete. That is r itself,
// if it is stored. Unless exact is set, two looser matches apply:
//
//   - If r's host is a CIDR range, both forms of the ACL match: the one that treats the host as a
//     range, and the inactive one that was stored before ranges were supported.
//   - If r's host is not in canonical form and r is not stored, the ACL with the canonical host
//     matches.
func (a *Access) RulesToRemove(r acl.Rule, exact bool) (stored []acl.Rule) {
	if a.rules.Has(r) {
		stored = append(stored, r)
	}
	host, hostRange, err := acl.ParseHost(r.Host)
	if exact || err != nil || host != r.Host && len(stored) > 0 {
		return stored
	}
	canonical := r
	if canonical.Host, canonical.HostRange = host, hostRange; canonical != r && a.rules.Has(canonical) {
		stored = append(stored, canonical)
	}
	return stored
}
