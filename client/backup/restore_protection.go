package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	"github.com/multiraftd/multiraftd/internal/copyplan"
)

const (
	topicResource      = "topic"
	anyName            = "*"
	anyPrincipal       = "User:*"
	anonymousUser      = "ANONYMOUS"
	anonymousPrincipal = "User:" + anonymousUser
	groupPrefix        = "Group:"
)

// accessPlan describes the users and ACLs of the target cluster, and what the restore adds to them.
type accessPlan struct {
	// target is nil if the restore does not need it, or if the user may not list the ACLs.
	target *Access

	restoresUsers          bool
	requiresAuthentication bool
	// denies holds the deny ACLs that the restored topics need and the cluster lacks.
	denies []Rule
	// refusedDenies holds the backup's deny ACLs that are omitted under RestoreOptions.NoProtection.
	refusedDenies []Rule
}

// planAccess decides which users and ACLs to restore. It refuses a restore after which a client could read records
// that the source kept from it, by name or because it had no credentials.
func (r *restoreRun) planAccess(ctx context.Context, p *restorePlan) error {
	source := r.manifest.Access
	if source == nil && !r.isProtectionUnknown && r.options.As == "" {
		return nil
	}
	if source == nil {
		source = &Access{}
	}

	denied := r.readTargetAccess(ctx, &p.access)
	if denied != nil && !errors.Is(denied, client.NotAllowed) {
		return denied
	}

	obstacles := errors.Join(r.planUsers(p, source, denied), r.planProtection(p, source, denied))
	err := r.checkDenies(ctx, p, source)
	if err != nil && !errors.Is(err, ErrRefused) {
		return err
	}
	return errors.Join(obstacles, err)
}

func (r *restoreRun) readTargetAccess(ctx context.Context, p *accessPlan) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	users, err := r.client.ListUsers(ctx)
	if err != nil {
		return err
	}

	rules, err := r.client.ListRules(ctx, "")
	if err != nil {
		return err
	}

	p.target = accessFromProto(users, rules)
	return nil
}

// planProtection is called with the error denied if the user may not list the cluster's ACLs.
func (r *restoreRun) planProtection(p *restorePlan, source *Access, denied error) error {
	target := p.access.target
	switch {
	case r.options.NoProtection:
		return nil
	case source.Authorization && source.StrictACLs && p.clusterVersion < clusterversion.StrictACLs:
		return &copyplan.Obstacle{
			Kind: copyplan.Protection,
			Problem: "this cluster's version is below 12, so the ACLs would admit clients that the source cluster " +
				"rejected",
			Remedy: "upgrade all nodes and run mrctl cluster finalize",
		}
	case denied != nil:
		// The denial shows that the cluster enforces ACLs.
		if len(r.deniesToAdd(p, source, &Access{})) == 0 {
			return nil
		}
		return protectionObstacle(denied, "the topics have deny ACLs, which this user cannot restore")
	case target.Authorization:
		p.access.denies = r.deniesToAdd(p, source, target)
		return r.checkNoAnonymousReader(p, source)
	case !source.Authorization && !r.isProtectionUnknown:
		return nil
	}

	problem := "the source cluster enforced ACLs, but this cluster does not"
	if r.isProtectionUnknown {
		problem = "the bucket does not say whether its cluster enforced ACLs, and this cluster does not"
	}
	return &copyplan.Obstacle{
		Kind:    copyplan.Protection,
		Problem: problem + ", so anyone could read the restored records",
		Remedy:  "enable authorization first with mrctl cluster authorization on",
	}
}

func protectionObstacle(cause error, problem string) error {
	return &copyplan.Obstacle{Kind: copyplan.Protection, Problem: fmt.Sprintf("%s: %v", problem, cause), Cause: cause}
}

// coversTopic reports whether the ACL's resource includes the topic.
func (r Rule) coversTopic(name string) bool {
	if r.Prefixed {
		return r.Kind == topicResource && strings.HasPrefix(name, r.Name)
	}
	return r.Kind == topicResource && (r.Name == name || r.Name == anyName)
}

func (r Rule) concernsReading() bool { return r.Operation == "read" || r.Operation == "all" }

// forTopic returns the same ACL for exactly one topic.
func (r Rule) forTopic(name string) Rule {
	r.Name, r.Prefixed = name, false
	return r
}

// withMembers returns the ACL, and a copy for each of the given members of its group. Adding a membership instead
// would also grant the group's permissions.
func (r Rule) withMembers(membersByGroup map[string][]string) []Rule {
	all := []Rule{r}
	for _, member := range membersByGroup[r.Principal] {
		r.Principal = member
		all = append(all, r)
	}
	return all
}

func topicDenies(rules []Rule) []Rule {
	return slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool { return !r.Deny || r.Kind != topicResource })
}

// deniesToAdd returns the deny ACLs that give each restored topic those of its original name.
//
// If the users are restored, so are the backup's ACLs as they are. Any other deny ACL is narrowed to the topic, so
// that it locks nobody out of the cluster's other topics.
func (r *restoreRun) deniesToAdd(p *restorePlan, source, target *Access) (added []Rule) {
	current := topicDenies(target.Rules)
	wanted := slices.Clone(current) // for a new name
	if source.Authorization {
		wanted = append(wanted, topicDenies(source.Rules)...)
	}

	var lostMembers map[string][]string
	if p.access.restoresUsers {
		added = missingRules(topicDenies(source.Rules), current)
		current = append(current, added...)
	} else {
		lostMembers = membersMissingFrom(source, target)
	}

	for _, t := range p.topics {
		name := r.restoredTopicName(t)
		var has, needs []Rule
		for _, rule := range current {
			if rule.coversTopic(name) {
				has = append(has, rule.forTopic(name))
			}
		}

		for _, rule := range wanted {
			if rule.coversTopic(t.Name) {
				needs = append(needs, rule.forTopic(name).withMembers(lostMembers)...)
			}
		}
		added = append(added, missingRules(needs, has)...)
	}
	return added
}

// missingRules returns each ACL of wanted that present lacks, once.
func missingRules(wanted, present []Rule) (missing []Rule) {
	isPresent := map[Rule]bool{}
	for _, rule := range present {
		isPresent[rule] = true
	}

	for _, rule := range wanted {
		if !isPresent[rule] {
			isPresent[rule] = true
			missing = append(missing, rule)
		}
	}
	return missing
}

// membersMissingFrom maps the principal of each group of users to the principals of its members in source that are
// not its members in target.
func membersMissingFrom(source, target *Access) map[string][]string {
	missing := map[string][]string{}
	for _, u := range source.Users {
		kept := target.effectiveGroups(u.Name)
		for _, group := range source.effectiveGroups(u.Name) {
			if !slices.Contains(kept, group) {
				missing[groupPrefix+group] = append(missing[groupPrefix+group], "User:"+u.Name)
			}
		}
	}
	return missing
}

// anonymousRules returns the ACLs that decide whether a client without credentials may read in this cluster.
func (a *Access) anonymousRules(lists ...[]Rule) []Rule {
	return slices.DeleteFunc(slices.Concat(lists...), func(r Rule) bool {
		return !a.appliesToAnonymous(r) || !r.concernsReading()
	})
}

// anonymousHosts returns the hosts from which the result of anonymousRules lets a client read a topic.
func anonymousHosts(rules []Rule, topic string) (hosts []string) {
	for _, rule := range rules {
		switch {
		case !rule.coversTopic(topic):
		case !rule.Deny:
			hosts = append(hosts, rule.Host)
		case isAnyHost(rule.Host):
			return nil
		}
	}
	return hosts
}

func isAnyHost(host string) bool { return host == "" || host == anyName }

// checkNoAnonymousReader refuses to open a topic to clients without credentials. A denied user could become one.
func (r *restoreRun) checkNoAnonymousReader(p *restorePlan, source *Access) error {
	target := p.access.target
	if !source.Authorization && !r.isProtectionUnknown || target.AuthenticationRequired ||
		p.access.requiresAuthentication {
		return nil
	}

	after := target.anonymousRules(target.Rules, p.access.denies)
	if p.access.restoresUsers {
		after = target.anonymousRules(after, source.Rules)
	}

	var before []Rule
	if !source.AuthenticationRequired {
		before = source.anonymousRules(source.Rules)
	}

	var opened []string
	for _, t := range p.topics {
		allowed := anonymousHosts(before, t.Name)
		isNew := func(host string) bool { return !slices.Contains(allowed, host) }
		if !slices.ContainsFunc(allowed, isAnyHost) &&
			slices.ContainsFunc(anonymousHosts(after, r.restoredTopicName(t)), isNew) {
			opened = append(opened, r.restoredTopicName(t))
		}
	}

	if len(opened) == 0 {
		return nil
	}
	return &copyplan.Obstacle{
		Kind: copyplan.Protection,
		Problem: "this cluster's ACLs would open these topics to clients without credentials: " +
			formatTruncatedList(opened),
		Remedy: "reject such clients first with mrctl cluster authentication required",
	}
}

// protectTopics keeps the denied clients from reading, before the first topic is created. The other deny ACLs wait
// for addRemainingDenies, because one such as a deny of write for User:* would stop the restore itself.
func (r *restoreRun) protectTopics(ctx context.Context, p *restorePlan) error {
	if p.access.requiresAuthentication {
		if err := r.requireAuthentication(ctx); err != nil {
			return err
		}
	}

	early := slices.DeleteFunc(slices.Clone(p.access.denies), func(r Rule) bool { return !r.concernsReading() })
	err := r.addRules(ctx, early)
	if errors.Is(err, client.NotAllowed) {
		return protectionObstacle(err, "the topics have deny ACLs, which this user cannot restore")
	}

	// Where some client may read already, a group's deny ACL needs its members.
	if err == nil && p.access.restoresUsers && p.access.target.grantsAccess() {
		err = r.restoreUsers(ctx, p.access.target)
	}
	return err
}

func (r *restoreRun) requireAuthentication(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	err := r.client.SetAuthenticationRequired(ctx, true)
	switch {
	case err == nil:
		r.options.Note("the cluster now requires authentication, as the backed-up cluster did")
	case errors.Is(err, client.NotAllowed), errors.Is(err, client.NodeUnproven):
		return protectionObstacle(err, "the source cluster required authentication, but this one cannot")
	}
	return err
}

func (r *restoreRun) addRemainingDenies(ctx context.Context, p *restorePlan) error {
	if err := r.addRules(ctx, slices.DeleteFunc(slices.Clone(p.access.denies), Rule.concernsReading)); err != nil {
		return fmt.Errorf("cannot restore deny ACLs: %w", err)
	}

	if n := len(p.access.denies); n > 0 && !p.access.restoresUsers {
		r.adviseOnTarget(fmt.Sprintf(
			"deny ACLs added for the restored topics: %d; to see them, run: mrctl acl list", n))
	}
	return nil
}

func (r *restoreRun) addRules(ctx context.Context, rules []Rule) error {
	if len(rules) == 0 {
		return nil
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	_, err := r.client.ChangeRules(ctx, rulesToProto(rules), nil)
	return err
}
