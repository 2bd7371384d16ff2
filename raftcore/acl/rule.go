package acl

import (
	"cmp"
	"strings"
)

// Resource is something that there are rules about.
type Resource struct {
	Kind Kind
	Name string
}

// TheCluster is the cluster as a resource.
var TheCluster = Resource{Cluster, ClusterName}

// String is how people write a resource: topic:orders, or cluster.
func (r Resource) String() string { return Pattern{Resource: r}.String() }

// Pattern says which resources a rule is about: the one of its name, all whose names begin with it, or all of a kind (Everything).
type Pattern struct {
	Resource
	Prefixed bool
}

// String is how people write a pattern: topic:orders.* for a prefix.
func (p Pattern) String() string {
	switch {
	case p.Kind == Cluster:
		return p.Kind.String()
	case p.Prefixed:
		return p.Kind.String() + ":" + p.Name + "*"
	}
	return p.Kind.String() + ":" + p.Name
}

// covers says whether each resource that other matches is matched by p.
func (p Pattern) covers(other Pattern) bool {
	switch {
	case p.Kind != other.Kind:
		return false
	case p.Prefixed:
		return strings.HasPrefix(other.Name, p.Name) && !other.everything()
	}
	return p.everything() || p == other
}

func (p Pattern) everything() bool { return !p.Prefixed && p.Name == Everything }

func (p Pattern) compare(other Pattern) int {
	return cmp.Or(cmp.Compare(p.Kind, other.Kind), compareBools(p.Prefixed, other.Prefixed), strings.Compare(p.Name, other.Name))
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

// Rule allows or denies a principal an operation on the resources that a pattern matches.
type Rule struct {
	Principal string // User:NAME, or Everybody
	Host      string // its IP address, or AnyHost
	Operation Operation
	Pattern
	Deny bool
}

// compare orders the rules of one principal.
func (r Rule) compare(other Rule) int {
	return cmp.Or(r.Pattern.compare(other.Pattern), cmp.Compare(r.Operation, other.Operation), compareBools(r.Deny, other.Deny), strings.Compare(r.Host, other.Host))
}

// String is the rule as the command that makes it: allow User:billing read topic:orders.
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

// about says whether the rule is for who calls and for an operation, itself and not by what it includes.
func (r Rule) about(who Caller, op Operation) bool {
	return (r.Host == AnyHost || r.Host == who.Host) && (r.Operation == op || r.Operation == All)
}

// allows says whether the rule gives the right to an operation, if its pattern matches.
func (r Rule) allows(who Caller, op Operation) bool {
	if r.Deny {
		return false
	}
	for _, more := range implying[op] {
		if r.about(who, more) {
			return true
		}
	}
	return r.about(who, op)
}
