package clusters

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/copyplan"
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

	atSource, err := topicACLs(p.ACLs, topics, membersMissingHere(p.GroupMembers, access.GetUsers()))
	if err != nil {
		return nil, err
	}

	if p.GroupMembers == nil {
		if err := checkDeniedGroupsHaveMembers(atSource, access.GetUsers()); err != nil {
			return nil, err
		}
	}

	here, err := c.listLocalACLs(ctx)
	if err != nil {
		return nil, asProtectionObstacle(err)
	}

	missing := slices.DeleteFunc(atSource.List(), func(r acl.Rule) bool { return !r.Deny || isFence(r) || here.Has(r) })
	if access.GetAuthenticationRequired() {
		return missing, nil
	}

	planned := acl.New(append(here.List(), missing...))
	for _, name := range topics {
		if allowsAnonymousRead(planned, name) && (!p.AdmitsAnonymous || !allowsAnonymousRead(atSource, name)) {
			return nil, protectionObstacle("remove that ACL, or run mrctl cluster authentication required",
				"an ACL of this cluster lets clients without credentials read topic %s, and the source does not", name)
		}
	}
	return missing, nil
}

// checkDeniedGroupsHaveMembers rejects a DENY that would apply to no stored user here, for a source that does not
// report the members of its groups.
func checkDeniedGroupsHaveMembers(atSource *acl.Rules, here []*multiraftv1.UserSummary) error {
	hasMember := map[string]bool{}
	for _, user := range here {
		for _, group := range user.GetGroups() {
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
func membersMissingHere(atSource map[string][]string, here []*multiraftv1.UserSummary) map[string][]string {
	isMember := map[[2]string]bool{}
	for _, user := range here {
		for _, group := range user.GetGroups() {
			isMember[[2]string{"Group:" + group, user.GetName()}] = true
		}
	}

	missing := map[string][]string{}
	for group, users := range atSource {
		missing[group] = slices.DeleteFunc(slices.Clone(users), func(user string) bool {
			return isMember[[2]string{group, user}]
		})
	}
	return missing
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
func topicACLs(
	resources []kmsg.DescribeACLsResponseResource, topics []string, missingMembers map[string][]string,
) (*acl.Rules, error) {
	topics = slices.Sorted(slices.Values(topics))

	rules := map[acl.Rule]bool{} // several spellings can normalize to one ACL
	for _, resource := range resources {
		if !coversAny(resource, topics) {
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
func isFence(r acl.Rule) bool { return r.Principal == acl.AnyPrincipal && r.Operation == acl.Write }

func allowsAnonymousRead(rules *acl.Rules, topic string) bool {
	return rules.Decide(acl.Caller{Principal: acl.AnonymousPrincipal}, acl.Read,
		acl.Resource{Kind: acl.Topic, Name: topic}).Allowed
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
