package apply

import (
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// permission is an allow ACL without its principal, such as "read topic:orders.*". Each pattern in
// the file is exactly one ACL. The describe permission that read and write imply is not stored.
//
// A user's membership of a group is a permission too, because it is recorded, granted and revoked by the
// same rules. It has no ACL.
type permission string

const membershipPrefix = "membership of " + acl.GroupPrefix

func membershipsOf(groups []string) (memberships []permission) {
	for _, group := range groups {
		memberships = append(memberships, permission(membershipPrefix+group))
	}
	return memberships
}

func (p permission) isMembership() bool { return strings.HasPrefix(string(p), membershipPrefix) }

// splitMemberships separates the memberships from the permissions that are ACLs.
func splitMemberships(permissions []permission) (memberships, others []permission) {
	for _, p := range permissions {
		if p.isMembership() {
			memberships = append(memberships, p)
		} else {
			others = append(others, p)
		}
	}
	return memberships, others
}

func groupsOf(memberships []permission) (groups []string) {
	for _, p := range memberships {
		groups = append(groups, strings.TrimPrefix(string(p), membershipPrefix))
	}
	return groups
}

// principalOf returns the principal of an item of kindUser or kindUserGroup.
func principalOf(kind, name string) string {
	if kind == kindUserGroup {
		return acl.GroupPrefix + name
	}
	return metadata.PrincipalOf(name)
}

// permissionLists maps the keys of a user or group in the file to the permissions that they grant.
var permissionLists = []struct{ key, prefix string }{
	{"read", "read topic:"},
	{"write", "write topic:"},
	{"groups", "read group:"},
}

func (p permission) toACL(principal string) *multiraftv1.AccessRule {
	operation, resource, _ := strings.Cut(string(p), " ")
	r := client.Allow("", operation, resource)
	r.Principal = principal
	return r
}

func toACLs(principal string, permissions []permission) (acls []*multiraftv1.AccessRule) {
	for _, p := range permissions {
		acls = append(acls, p.toACL(principal))
	}
	return acls
}

// permissionOf returns the permission that ACL r grants. ok is false if a file cannot express r.
func permissionOf(r *multiraftv1.AccessRule) (p permission, ok bool) {
	text := r.GetOperation() + " " + r.GetKind() + ":" + r.GetName()
	if r.GetPrefixed() {
		text += "*"
	}

	// A literal name that ends in * has the same text as a prefix.
	p = permission(text)
	if r.GetDeny() || r.GetHost() != "" || p.toACL("").GetPrefixed() != r.GetPrefixed() {
		return "", false
	}

	for _, list := range permissionLists {
		if strings.HasPrefix(text, list.prefix) {
			return p, true
		}
	}
	return "", false
}

// validate checks the permission as a node checks a new ACL or membership.
func (p permission) validate(principal string) error {
	if group, ok := strings.CutPrefix(string(p), membershipPrefix); ok {
		return metadata.ValidateGroupName(group)
	}

	r := p.toACL(principal)
	operation, _ := acl.ParseOperation(r.GetOperation()) // permissionLists has only valid names
	kind, _ := acl.ParseResourceType(r.GetKind())
	rule := acl.Rule{
		Principal: r.GetPrincipal(),
		Host:      acl.AnyHost,
		Operation: operation,
		Pattern:   acl.Pattern{Resource: acl.Resource{Kind: kind, Name: r.GetName()}, Prefixed: r.GetPrefixed()},
	}

	if err := metadata.ValidateRule(metadata.RuleToProto(rule)); err != nil {
		return err
	}
	_, err := metadata.NormalizeNewRule(rule)
	return err
}

// mayCoverRecordTopic is true for every membership, because any group may be in the nodes' --admins.
func (p permission) mayCoverRecordTopic() bool {
	if p.isMembership() {
		return true
	}

	r := p.toACL("")
	return r.GetKind() == "topic" && (r.GetName() == acl.AnyName || r.GetName() == RecordTopic ||
		r.GetPrefixed() && strings.HasPrefix(RecordTopic, r.GetName()))
}

// union returns the distinct permissions of a and b in sorted order.
func union(a, b []permission) []permission {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// difference returns the permissions of a that are not in the sorted list b.
func difference(a, b []permission) []permission {
	return slices.DeleteFunc(slices.Clone(a), func(p permission) bool {
		_, found := slices.BinarySearch(b, p)
		return found
	})
}

// intersection returns the permissions of a that are in the sorted list b.
func intersection(a, b []permission) []permission {
	return slices.DeleteFunc(slices.Clone(a), func(p permission) bool {
		_, found := slices.BinarySearch(b, p)
		return !found
	})
}
