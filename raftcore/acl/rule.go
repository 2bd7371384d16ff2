package acl

import (
	"cmp"
	"strings"
)

// Resource is a topic, a consumer group, a transactional ID, a subject or the cluster.
type Resource struct {
	Kind Kind
	Name string
}

// ClusterResource is the cluster as a resource.
var ClusterResource = Resource{Cluster, ClusterName}

// String returns the command-line form, such as "topic:orders" or "cluster".
func (r Resource) String() string { return Pattern{Resource: r}.String() }

// Pattern selects the resources that an ACL applies to. It matches an exact name, or a name prefix
// if Prefixed is set. The name AnyName matches all resources of the given kind.
type Pattern struct {
	Resource
	Prefixed bool
}

// String returns the command-line form, such as "topic:orders.*" for a prefix.
func (p Pattern) String() string {
	switch {
	case p.Kind == Cluster:
		return p.Kind.String()
	case p.Prefixed:
		return p.Kind.String() + ":" + p.Name + "*"
	}
	return p.Kind.String() + ":" + p.Name
}

// IsSupersetOf reports whether p matches every resource that other matches.
func (p Pattern) IsSupersetOf(other Pattern) bool {
	switch {
	case p.Kind != other.Kind:
		return false
	case p.Prefixed:
		return strings.HasPrefix(other.Name, p.Name) && !other.isWildcard()
	}
	return p.isWildcard() || p == other
}

func (p Pattern) isWildcard() bool { return !p.Prefixed && p.Name == AnyName }

func (p Pattern) compare(other Pattern) int {
	return cmp.Or(cmp.Compare(p.Kind, other.Kind), compareBools(p.Prefixed, other.Prefixed),
		strings.Compare(p.Name, other.Name))
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// Rule is an ACL: it allows or denies a principal an operation on the resources that match a
// pattern.
type Rule struct {
	Principal string // User:NAME, or AnyPrincipal
	Host      string // the client's IP address, a CIDR range, or AnyHost
	// HostRange is the parsed Host if the ACL was created as a CIDR range. If HostRange is not set,
	// Host is compared with the client's address as text.
	//
	// Host alone cannot mark a range. Earlier builds accepted a CIDR range as plain text, which
	// matched no client. Such an ACL must not start to match after an upgrade.
	HostRange HostRange
	Operation Operation
	Pattern
	Deny bool // the ACL's permission type: deny if true, otherwise allow
}

// compare defines the sort order of one principal's ACLs.
func (r Rule) compare(other Rule) int {
	return cmp.Or(r.Pattern.compare(other.Pattern), cmp.Compare(r.Operation, other.Operation),
		compareBools(r.Deny, other.Deny), strings.Compare(r.Host, other.Host),
		compareBools(r.HostRange.IsSet(), other.HostRange.IsSet()))
}

// String returns the command that creates the ACL, such as "allow User:billing read topic:orders".
func (r Rule) String() string {
	verb := "allow "
	if r.Deny {
		verb = "deny "
	}

	text := verb + r.Principal + " " + r.Operation.String() + " " + r.Pattern.String()
	if r.Host != AnyHost {
		text += " from " + r.Host
	}
	return text
}

// appliesTo reports whether the ACL matches both the caller's host and the operation op. It ignores
// implied permissions: an ACL for Read does not match Describe here.
func (r Rule) appliesTo(caller Caller, op Operation) bool {
	return (r.Operation == op || r.Operation == All) && r.matchesHost(caller.Host)
}

func (r Rule) matchesHost(host string) bool {
	if r.HostRange.IsSet() {
		return r.HostRange.contains(host)
	}
	return r.Host == AnyHost || r.Host == host
}

// allows reports whether the ACL grants op, either directly or through an operation that implies op
// (as Read implies Describe). It does not check the principal or the pattern.
func (r Rule) allows(caller Caller, op Operation) bool {
	if r.Deny {
		return false
	}

	for _, more := range impliedByOperations[op] {
		if r.appliesTo(caller, more) {
			return true
		}
	}
	return r.appliesTo(caller, op)
}
