package clusters

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/grouppath"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func protectionObstacle(remedy, format string, args ...any) error {
	return &copyplan.Obstacle{Kind: copyplan.Protection, Problem: fmt.Sprintf(format, args...), Remedy: remedy}
}

// planProtection returns the DENY ACLs that this cluster lacks for topics of a source that enforces
// ACLs. It needs no ALLOW, because a client without one can read nothing.
func (c *Pair) planProtection(ctx context.Context, p source.Protection, topics []string) ([]acl.Rule, error) {
	access, err := c.Local.ListUsers(ctx)
	if err != nil {
		return nil, asProtectionObstacle(err)
	}

	switch {
	case !access.GetAuthorization():
		return nil, protectionObstacle("run mrctl cluster authorization on",
			"the source enforces ACLs, but authorization is off here, so every client could read the records")
	case p.Refusal != nil:
		return nil, protectionObstacle("at the source, allow the user to Describe the cluster",
			"the source may deny users access to its topics, but its ACLs cannot be read: %v", p.Refusal)
	}

	atSource, err := topicACLs(p, topics, membersMissingHere(p, access))
	if err != nil {
		return nil, err
	}

	isStrict := HasStrictACLs(access)
	if groups := atSource.DeniedGroups(); len(groups) > 0 && p.HasStrictACLs && !isStrict {
		return nil, protectionObstacle("upgrade all nodes here and run mrctl cluster finalize",
			"this cluster's version is below 12, so the DENY for %q would apply to fewer clients than at the source",
			groups[0])
	}
	if p.GroupMembers == nil {
		if err := checkDeniedGroupsHaveMembers(atSource, access); err != nil {
			return nil, err
		}
	}

	here, err := c.listLocalACLs(ctx)
	if err != nil {
		return nil, err
	}

	missing := slices.DeleteFunc(atSource.List(), func(r acl.Rule) bool { return !r.Deny || isFence(r) || here.Has(r) })
	if err := c.CheckACLs(ctx, missing); err != nil {
		return nil, asProtectionObstacle(err)
	}
	if access.GetAuthenticationRequired() {
		return missing, nil
	}

	planned := acl.New(append(here.List(), missing...))
	for _, name := range topics {
		isOpenAtSource := p.AdmitsAnonymous && allowsAnonymousRead(atSource, p.HasStrictACLs, name)
		if allowsAnonymousRead(planned, isStrict, name) && !isOpenAtSource {
			return nil, protectionObstacle("remove that ACL, or run mrctl cluster authentication required",
				"an ACL of this cluster lets clients without credentials read topic %s, and the source does not", name)
		}
	}
	return missing, nil
}

// checkDeniedGroupsHaveMembers rejects a DENY that would apply to no stored user here, for a source that does not
// report the members of its groups.
func checkDeniedGroupsHaveMembers(atSource *acl.Rules, here *multiraftv1.ListUsersResponse) error {
	hasMember := map[string]bool{}
	for _, user := range here.GetUsers() {
		for _, group := range effectiveGroups(user.GetGroups(), HasStrictACLs(here)) {
			hasMember[group] = true
		}
	}

	for _, r := range atSource.List() {
		if group, isGroup := strings.CutPrefix(r.Principal, "Group:"); isGroup && r.Deny && !hasMember[group] {
			return protectionObstacle("add all its members here with mrctl user groups (any one user, if tokens "+
				"list that group)",
				"the source denies group %q access to %v, but does not list its members, and it has none here",
				group, r.Pattern)
		}
	}
	return nil
}

// membersMissingHere returns, by Group: principal, the source's members that are no members here.
func membersMissingHere(p source.Protection, here *multiraftv1.ListUsersResponse) map[string][]string {
	groupsHere := map[string][]string{}
	for _, user := range here.GetUsers() {
		groupsHere[user.GetName()] = effectiveGroups(user.GetGroups(), HasStrictACLs(here))
	}

	missing := map[string][]string{}
	for _, principal := range slices.Sorted(maps.Keys(p.GroupMembers)) {
		stored := []string{strings.TrimPrefix(principal, acl.GroupPrefix)}
		for _, group := range effectiveGroups(stored, p.HasStrictACLs) {
			for _, user := range p.GroupMembers[principal] {
				if !slices.Contains(groupsHere[user], group) {
					missing[acl.GroupPrefix+group] = append(missing[acl.GroupPrefix+group], user)
				}
			}
		}
	}
	return missing
}

// effectiveGroups returns the groups whose ACLs apply to a member of the stored ones.
func effectiveGroups(stored []string, hasStrictACLs bool) []string {
	if hasStrictACLs {
		return grouppath.WithParents(stored)
	}
	return stored
}

// withMemberDenies repeats the DENY of a group for each of the given members. Copying the membership
// instead would also grant them the group's permissions.
func withMemberDenies(
	entries []kmsg.DescribeACLsResponseResourceACL, members map[string][]string,
) []kmsg.DescribeACLsResponseResourceACL {
	all := slices.Clone(entries)
	for _, entry := range entries {
		if entry.PermissionType == kmsg.ACLPermissionTypeAllow {
			continue
		}

		for _, user := range members[entry.Principal] {
			entry.Principal = metadata.PrincipalOf(user)
			all = append(all, entry)
		}
	}
	return all
}

// topicACLs converts the ACLs that cover any of the topics. It omits an ALLOW that it cannot convert.
func topicACLs(p source.Protection, topics []string, missingMembers map[string][]string) (*acl.Rules, error) {
	topics = slices.Sorted(slices.Values(topics))
	// In multiraftd, the ACLs of a topic also guard its subjects, and _schemas has those of every topic.
	hasAllSubjects := p.IsMultiraftd && slices.Contains(topics, source.SchemasTopic)

	rules := map[acl.Rule]bool{} // several spellings can normalize to one ACL
	for _, resource := range p.ACLs {
		guardsSubject := hasAllSubjects &&
			(resource.ResourceType == kmsg.ACLResourceTypeTopic || acl.Kind(resource.ResourceType) == acl.Subject)
		if !guardsSubject && !coversAny(resource, topics) {
			continue
		}

		for _, entry := range withMemberDenies(resource.ACLs, missingMembers) {
			rule, err := ConvertACL(resource, entry)
			if err == nil {
				rules[rule] = true
			} else if rule.Deny {
				return nil, protectionObstacle("replace that ACL at the source",
					"the source's DENY for %q on %q cannot be represented here: %v",
					entry.Principal, resource.ResourceName, err)
			}
		}
	}
	return acl.New(slices.Collect(maps.Keys(rules))), nil
}

// coversAny reports whether r is a topic resource whose name or prefix matches one of the topics.
func coversAny(r kmsg.DescribeACLsResponseResource, sortedTopics []string) bool {
	i, isEqual := slices.BinarySearch(sortedTopics, r.ResourceName)
	switch {
	case r.ResourceType != kmsg.ACLResourceTypeTopic:
		return false
	case r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed:
		return i < len(sortedTopics) && strings.HasPrefix(sortedTopics[i], r.ResourceName)
	}
	return isEqual || r.ResourceName == acl.AnyName
}

// isFence reports whether a DENY stops all producers, as an operator does at the source before a
// promotion. Here it would stop the copier, and then the producers that have moved.
func isFence(r acl.Rule) bool {
	return r.Kind == acl.Topic && r.Principal == acl.AnyPrincipal && r.Operation == acl.Write
}

func allowsAnonymousRead(rules *acl.Rules, hasStrictACLs bool, topic string) bool {
	anonymous := acl.Caller{Principal: acl.AnonymousPrincipal, AnonymousIsUser: !hasStrictACLs}
	return rules.Decide(anonymous, acl.Read, acl.Resource{Kind: acl.Topic, Name: topic}).Allowed
}

// Protect adds the DENY ACLs of a plan. If this cluster rejects them, the error is an obstacle.
func (c *Pair) Protect(ctx context.Context, plan Plan) error {
	_, err := c.AddACLs(ctx, plan.MissingDenies)
	return asProtectionObstacle(err)
}

// asProtectionObstacle returns an error of this cluster unchanged if a retry can help.
func asProtectionObstacle(err error) error {
	if err == nil || !Diagnose(err).NeedsOperator {
		return err
	}
	return &copyplan.Obstacle{
		Kind:    copyplan.Protection,
		Problem: "the source's DENY ACLs cannot be copied to this cluster: " + err.Error(),
		Cause:   err,
	}
}
