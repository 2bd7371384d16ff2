package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ACLResult describes the source's ACLs and users.
type ACLResult struct {
	HasAuthorizer bool     `json:"source_has_authorizer"`
	ACLs          []string `json:"acls"`    // the ACLs that can be represented here
	Added         int      `json:"added"`   // how many of them this call has added
	Omitted       int      `json:"omitted"` // the ALLOW ACLs that cannot be represented
	// IsRefused is true if no ACL is copied, because a partial copy could grant too much.
	IsRefused    bool     `json:"refused"`
	MissingUsers []string `json:"missing_users"`
	Findings

	rules []acl.Rule
	users map[string]bool // the source's users that may have a password
	// mustPrepare is true if this cluster accepts the ACLs only after it has begun to prepare authorization.
	mustPrepare bool
}

// CopyACLs adds the source's ACLs to this cluster, and removes none. It adds all DENY ACLs first,
// so an interrupted call has not granted more than the source does. An omitted ALLOW is a problem
// in the result, but the other ACLs are still added. If authorization is off here, the cluster begins
// to prepare it.
func CopyACLs(ctx context.Context, c *clusters.Pair, isDryRun bool) (*ACLResult, error) {
	if _, _, err := c.DescribeBoth(ctx); err != nil {
		return nil, err
	}

	result, err := planACLs(ctx, c)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, fmt.Errorf("%w; at the source, allow the user to Describe the cluster", err)
	}
	if err != nil {
		return result, err
	}

	result.IsRefused = len(result.Problems) > 0
	if result.Omitted > 0 {
		result.addProblem("ACLs",
			fmt.Sprintf("ALLOW ACLs that are omitted, so that their clients are denied here: %d", result.Omitted),
			"read the note for each, and replace the ones that are needed with mrctl acl allow. "+
				"They are reported for as long as the source has them")
	}
	if isDryRun || result.IsRefused {
		return result, nil
	}

	if result.mustPrepare {
		if err := prepareAuthorization(ctx, c); err != nil {
			return nil, err
		}
	}

	result.Added, err = c.AddACLs(ctx, result.rules)
	if err != nil {
		return nil, err
	}
	return result, nil
}

func prepareAuthorization(ctx context.Context, c *clusters.Pair) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()
	return c.Local.PrepareAuthorization(ctx)
}

func planACLs(ctx context.Context, c *clusters.Pair) (*ACLResult, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	resources, isSourceStrict, err := c.Source.ListACLs(ctx)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return nil, err
	}
	hasAuthorizer := err == nil

	local, err := c.Local.ListUsers(ctx)
	if err != nil {
		return nil, err
	}
	if err := clusterversion.Check(local.GetVersion(), client.UpgradeIncomplete); err != nil {
		return nil, err
	}

	scramUsers, scramErr := c.Source.ListSCRAMUsers(ctx)
	isStrict := clusters.HasStrictACLs(local)
	result := convertACLs(resources, scramUsers, isStrict && !isSourceStrict)
	result.HasAuthorizer = hasAuthorizer
	if scramErr != nil {
		result.addNote("users", "list the source's SCRAM users: "+scramErr.Error(), "compare the users by hand")
	}

	findMissingUsers(local, result)
	if len(result.rules) == 0 {
		return result, nil
	}

	if !local.GetAuthorization() {
		result.mustPrepare = isStrict && !local.GetPreparing()
		result.addNote("ACLs", "authorization is disabled in this cluster, so every client has full access, "+
			"and ACLs that are not enforced make it unhealthy",
			"after copying the ACLs, run mrctl cluster authorization on")
	}

	if isStrict {
		return result, checkDenies(ctx, c, result)
	}
	if isSourceStrict && slices.ContainsFunc(result.rules, admitsMoreUnlessStrict) {
		result.addProblem("ACLs",
			"this cluster's version is below 12, so the ACLs would admit clients that the source rejects",
			"upgrade all nodes here and run mrctl cluster finalize")
	}
	return result, nil
}

// checkDenies adds a problem if this cluster refuses a DENY that it could not enforce.
func checkDenies(ctx context.Context, c *clusters.Pair, result *ACLResult) error {
	err := c.CheckACLs(ctx, slices.DeleteFunc(slices.Clone(result.rules), func(r acl.Rule) bool { return !r.Deny }))
	switch {
	case errors.Is(err, client.InvalidArgument):
		result.addProblem("ACLs", "this cluster refuses a DENY: "+err.Error(),
			"remove the cause, or create all ACLs by hand with mrctl acl")
	case errors.Is(err, client.NotAllowed):
		result.addNote("ACLs", "this user cannot add ACLs here: "+err.Error(), "allow the user to Alter this cluster")
	default:
		return err
	}
	return nil
}

// convertACLs is called with becomesStrict if only this cluster has raftcore.FeatureStrictACLs.
func convertACLs(resources []kmsg.DescribeACLsResponseResource, scramUsers []string, becomesStrict bool) *ACLResult {
	result := &ACLResult{ACLs: []string{}, MissingUsers: []string{}, Findings: newFindings(), users: map[string]bool{}}
	for _, name := range scramUsers {
		result.users[name] = true
	}

	for _, resource := range resources {
		resourceType := resource.ResourceType.String()
		if acl.Kind(resource.ResourceType) == acl.Subject {
			resourceType = "SUBJECT" // Kafka has no name for it
		}

		for _, entry := range resource.ACLs {
			rule, err := clusters.ConvertACL(resource, entry)
			if err == nil && becomesStrict && allowsGroupPath(rule) {
				err = errors.New("here it would also admit the members of the group's subgroups")
			}

			subject := fmt.Sprintf("ACL %v %s %v on %v %s",
				entry.PermissionType, entry.Principal, entry.Operation, resourceType, resource.ResourceName)

			switch {
			case err == nil:
				result.rules = append(result.rules, rule)
				if user, ok := passwordUserOf(rule.Principal); ok {
					result.users[user] = true
				}
			case entry.PermissionType == kmsg.ACLPermissionTypeAllow:
				result.Omitted++
				result.addNote(subject, "omitted: "+withoutInternalPrefix(err).Error(),
					"if it is needed, replace it with mrctl acl allow")
			default:
				result.addProblem(subject, "cannot be represented: "+withoutInternalPrefix(err).Error(),
					"replace this ACL at the source, or create all ACLs by hand with mrctl acl")
			}
		}
	}

	noteGroups(result)
	if becomesStrict && slices.ContainsFunc(result.rules, allowsAllUsers) {
		result.addNote("ACLs for User:*",
			"an ALLOW for User:* admits no client without credentials here, unlike at the source",
			"if the source has such clients, add the same ACLs for User:ANONYMOUS with mrctl acl allow")
	}

	rank := map[bool]int{true: 0, false: 1}
	slices.SortFunc(result.rules, func(a, b acl.Rule) int {
		return cmp.Or(rank[a.Deny]-rank[b.Deny], cmp.Compare(a.String(), b.String()))
	})
	result.rules = slices.Compact(result.rules) // several spellings can normalize to one ACL
	for _, r := range result.rules {
		result.ACLs = append(result.ACLs, r.String())
	}

	if len(result.rules) > metadata.RulesMax {
		result.addProblem("ACLs", fmt.Sprintf("%d ACLs exceed the limit of %d", len(result.rules), metadata.RulesMax),
			"combine ACLs at the source, with prefixes")
	}
	return result
}

// noteGroups explains where the members of the groups come from, because Kafka's API does not list them.
func noteGroups(result *ACLResult) {
	if groups := acl.New(result.rules).Groups(); len(groups) > 0 {
		result.addNote("groups of users",
			"the members of "+clusters.SummarizeNames(groups)+" are not copied, and the ACLs of a group, "+
				"also a DENY, apply only to its members here",
			"before clients connect, set --oauth-groups-claim for tokens, and run mrctl user groups for other users")
	}
}

// withoutInternalPrefix reduces a validation error to its reason, which is written for an operator.
func withoutInternalPrefix(err error) error {
	if invalid, ok := errors.AsType[*metadata.InvalidError](err); ok {
		return errors.New(invalid.Reason)
	}
	return err
}

// findMissingUsers lists the source's SCRAM users and ACL principals that are not users here.
func findMissingUsers(local *multiraftv1.ListUsersResponse, result *ACLResult) {
	names := maps.Clone(result.users)
	for _, u := range local.GetUsers() {
		delete(names, u.GetName())
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		if err := metadata.ValidateUserName(name); err != nil {
			result.addNote("user "+name, withoutInternalPrefix(err).Error(),
				"if the user needs a password, choose another name")
			continue
		}
		result.MissingUsers = append(result.MissingUsers, name)
	}
}
