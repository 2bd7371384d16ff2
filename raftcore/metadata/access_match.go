package metadata

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// This file detects ACLs that are well-formed but can never match a request. The API handlers
// reject a request to add such an ACL. The state machine must still accept it, because earlier
// builds did, so it may occur in Raft logs, databases and backups.

// NormalizeNewRule prepares an ACL that is about to be added. It puts the host in canonical form,
// and sets HostRange if the host is a CIDR range. It returns an *InvalidError if the ACL would
// never match. The ACL must have passed ValidateRule.
func NormalizeNewRule(r acl.Rule) (acl.Rule, error) {
	r, err := NormalizeHost(r)
	return r, cmp.Or(err, CheckPrincipalCanMatch(r.Principal), checkPatternCanMatch(r.Pattern))
}

// NormalizeHost is the part of NormalizeNewRule that also applies to a restored ACL with a CIDR range.
func NormalizeHost(r acl.Rule) (acl.Rule, error) {
	host, hostRange, err := acl.ParseHost(r.Host)
	if err != nil {
		return r, invalidFieldErrorf("host", "%v", err)
	}
	r.Host = host
	r.HostRange = hostRange
	return r, nil
}

// ReasonACLNeverMatches returns the reason why a stored ACL never matches, or "" if the ACL works.
func ReasonACLNeverMatches(r acl.Rule) string {
	normalized, err := NormalizeNewRule(r)
	var invalid *InvalidError
	switch {
	case errors.As(err, &invalid):
		return invalid.Reason
	case normalized.HostRange.IsSet() && !r.HostRange.IsSet():
		return "the CIDR range " + r.Host +
			" was stored before ACLs supported ranges, and stays inactive until the ACL is added again"
	case normalized.Host != r.Host:
		return "the host is not written in its canonical form, " + normalized.Host
	}
	return ""
}

// checkRuleSupported returns an error if a cluster at version v cannot store the ACL.
func checkRuleSupported(r acl.Rule, v raftcore.Version) error {
	if r.HostRange.IsSet() && !v.Has(raftcore.FeatureACLHostRanges) {
		return invalidFieldErrorf("host", "cluster version %d does not support the CIDR range %s in an ACL; "+
			"upgrade all nodes, then run mrctl cluster finalize", v, r.Host)
	}
	if r.Kind == acl.TransactionalID && !v.Has(raftcore.FeatureTransactions) {
		return invalidFieldErrorf("kind", "cluster version %d does not support ACLs on transactional IDs; "+
			"upgrade all nodes, then run mrctl cluster finalize", v)
	}
	if r.Kind == acl.Subject && !v.Has(raftcore.FeatureSubjectACLs) {
		return invalidFieldErrorf("kind", "cluster version %d does not support ACLs on subjects; "+
			"upgrade all nodes, then run mrctl cluster finalize", v)
	}

	isOnGroupConfigs := r.Kind == acl.Group && (r.Operation == acl.DescribeConfigs || r.Operation == acl.AlterConfigs)
	if isOnGroupConfigs && !v.Has(raftcore.FeatureShareGroups) {
		return invalidFieldErrorf("operation", "cluster version %d does not support the ACL operation %s on groups; "+
			"upgrade all nodes, then run mrctl cluster finalize", v, r.Operation)
	}
	return CheckPrincipalSupported(r.Principal, v)
}

// principalListPattern matches the separator in Kafka's super.users.
var principalListPattern = regexp.MustCompile(`; *(User|Group):`)

// CheckPrincipalCanMatch returns an *InvalidError if a well-formed principal names no client.
func CheckPrincipalCanMatch(principal string) error {
	user, isUser := UserOf(principal)
	switch {
	case principalListPattern.MatchString(principal):
		return invalidFieldErrorf("principal", "%.80q is several principals with semicolons between them; "+
			"an ACL has one principal, and --admins separates them with commas", principal)
	case !isUser:
		return nil
	case strings.HasPrefix(user, PrincipalOf("")):
		return invalidFieldErrorf("principal", "the principal %.80q has the prefix User: twice", principal)
	case hasInvisibleCharacter(user):
		return invalidFieldErrorf("principal", "the principal %.80q contains a byte order mark or invalid UTF-8",
			principal)
	}
	return checkCertificateCanMatch(user)
}

func checkPatternCanMatch(p acl.Pattern) error {
	switch {
	// Only a specific topic name or prefix needs checking. The wildcard is always valid, and
	// consumer group IDs and transactional IDs may contain any character.
	case p.Kind != acl.Topic, p.Name == acl.AnyName && !p.Prefixed:
		return nil
	case strings.Contains(p.Name, "*"):
		return invalidFieldErrorf("name", "the * in the %s name %.80q is an ordinary character, not a wildcard; "+
			"an ACL can match one name, all names (*), or a prefix (NAME* in mrctl, the pattern type PREFIXED "+
			"without * in Kafka)", p.Kind, p.Name)
	case hasInvisibleCharacter(p.Name):
		return invalidFieldErrorf("name",
			"the %s name %.80q contains a control character, a byte order mark or invalid UTF-8", p.Kind, p.Name)
	// Validate the name as a topic name. The prefixes "." and ".." are exempt: they are invalid as
	// topic names, but a valid name can begin with them.
	case !p.Prefixed || p.Name != "." && p.Name != "..":
		return ValidateTopicName(p.Name)
	}
	return nil
}

// hasInvisibleCharacter reports whether name contains a control character, a byte order mark or
// invalid UTF-8. These typically come from reading a file with the wrong encoding or line ending.
func hasInvisibleCharacter(name string) bool {
	return !utf8.ValidString(name) ||
		strings.ContainsFunc(name, func(c rune) bool { return unicode.IsControl(c) || c == '\uFEFF' })
}

// RulesToRemove returns the stored ACLs that a request to remove r should delete. The result
// includes r if r is stored. If exact is false, the result can also include a variant of r:
//
//   - If r's host is a CIDR range, the ACL may be stored with HostRange set, or without it (from
//     before ranges were supported). Both are returned.
//   - If r is not stored and its host is not in canonical form, the ACL with the canonical host is
//     returned.
func (a *Access) RulesToRemove(r acl.Rule, exact bool) (stored []acl.Rule) {
	if a.rules.Has(r) {
		stored = append(stored, r)
	}

	host, hostRange, err := acl.ParseHost(r.Host)
	if exact || err != nil || host != r.Host && len(stored) > 0 {
		return stored
	}

	canonical := r
	canonical.Host = host
	canonical.HostRange = hostRange
	if canonical != r && a.rules.Has(canonical) {
		stored = append(stored, canonical)
	}
	return stored
}
