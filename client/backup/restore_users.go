package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// UserPolicy selects how [Restore] handles the users, ACLs and quotas in a backup. The deny ACLs of the restored
// topics are restored under every policy; see RestoreOptions.NoProtection.
type UserPolicy int

// The values of UserPolicy.
const (
	// UsersIfNone, the default, restores users and ACLs into a cluster that has no allow ACLs and at most one user
	// (normally the caller). If any other cluster lacks some of them, the restore fails with [ErrRefused], because
	// they may have been revoked. So it does if they would grant more than in the backed-up cluster, or include a
	// reserved name. It restores none if RestoreOptions.Topics is set, or from a bucket.
	UsersIfNone UserPolicy = iota
	// UsersAdded adds the users, memberships of groups and ACLs that the cluster does not have.
	UsersAdded
	// UsersLeft does not restore users, allow ACLs or quotas.
	UsersLeft
)

// planUsers is called with the error denied if the user may not list the cluster's users.
func (r *restoreRun) planUsers(p *restorePlan, source *Access, denied error) error {
	isDefault := r.options.Users == UsersIfNone
	if r.manifest.Access == nil || r.options.Users == UsersLeft ||
		isDefault && (len(r.options.Topics) > 0 || r.remote != nil) {
		return nil
	}

	target := p.access.target
	if denied != nil && source.isContainedIn(&Access{}) {
		return nil
	}
	if denied != nil {
		return &copyplan.Obstacle{Kind: copyplan.Users, Problem: denied.Error(), Cause: denied}
	}

	// Deny ACLs do not count, because an interrupted restore leaves some.
	grantsAccess := target.grantsAccess()
	isEmpty := !grantsAccess && len(target.Users) <= 1

	switch changes := source.changesIn(target); {
	case isDefault && isEmpty && len(changes) > 0:
		return &copyplan.Obstacle{
			Kind:    copyplan.Users,
			Problem: "the backup's users and ACLs would differ here: " + strings.Join(changes, ", and "),
			Remedy:  "pass --users add to accept that",
		}
	case !isDefault || isEmpty:
		p.access.restoresUsers = true
		// A cluster that grants access may be serving clients without credentials.
		p.access.requiresAuthentication = source.AuthenticationRequired && !target.AuthenticationRequired &&
			target.Authorization && !grantsAccess && !r.options.NoProtection
	case !source.isContainedIn(target):
		const problem = "the cluster already has users or ACLs, and the backup has others, which may have been revoked"
		return &copyplan.Obstacle{
			Kind:    copyplan.Users,
			Problem: strings.Join(append([]string{problem}, changes...), ", and "),
			Remedy:  "pass --users add to add them",
		}
	}
	return nil
}

func (a *Access) grantsAccess() bool {
	return slices.ContainsFunc(a.Rules, func(r Rule) bool { return !r.Deny })
}

// isContainedIn reports whether other has every user, membership and ACL of a, and a value for each of its quotas.
func (a *Access) isContainedIn(other *Access) bool {
	return len(missingRules(a.Rules, other.Rules)) == 0 && (a.Quota == nil || other.Quota != nil) &&
		len(a.clientQuotasMissingFrom(other)) == 0 &&
		!slices.ContainsFunc(a.restorableUsers(), func(u User) bool {
			current := other.user(u.Name)
			return current == nil || len(u.groupsMissingFrom(current)) > 0 || u.Quota != nil && current.Quota == nil
		})
}

// restoreUsersAndACLs runs after the records, so that the restored ACLs admit nobody before they are in place.
func (r *restoreRun) restoreUsersAndACLs(ctx context.Context, p *restorePlan) error {
	if err := r.addRemainingDenies(ctx, p); err != nil || !p.access.restoresUsers {
		return err
	}

	source, target := r.manifest.Access, p.access.target
	if !target.grantsAccess() { // otherwise protectTopics has restored them
		if err := r.restoreUsers(ctx, target); err != nil {
			return err
		}
	}

	rules := missingRules(source.Rules, slices.Concat(target.Rules, p.access.refusedDenies))
	if err := r.addRules(ctx, rules); err != nil {
		return fmt.Errorf("cannot restore ACLs: %w; repeat the restore with --users add", err)
	}
	if err := r.reportInactiveACLs(ctx); err != nil {
		return err
	}

	// These come last, because a request quota would slow down the steps above.
	if err := r.addMissingQuotas(ctx, source, target); err != nil {
		return fmt.Errorf("cannot restore quotas: %w; repeat the restore with --users add", err)
	}

	r.reportRestoredUsers(p)
	return nil
}

// restorableUsers reduces a user named ANONYMOUS to its quota, because a cluster accepts nothing else for that name.
func (a *Access) restorableUsers() (users []User) {
	for _, u := range a.Users {
		if u.Name != anonymousUser {
			users = append(users, u)
		} else if u.Quota != nil {
			users = append(users, User{Name: u.Name, Quota: u.Quota})
		}
	}
	return users
}

func (r *restoreRun) restoreUsers(ctx context.Context, target *Access) error {
	for _, u := range r.manifest.Access.restorableUsers() {
		if err := r.restoreUser(ctx, &u, target.user(u.Name)); err != nil {
			return fmt.Errorf("cannot restore user %s: %w; repeat the restore with --users add", u.Name, err)
		}
		r.progress.progressEventCount.Add(1)
	}
	return nil
}

// restoreUser creates a user if current is nil. An existing user keeps its password, and gets the quota and the
// memberships that it lacks. It would otherwise escape the deny ACLs of its groups.
func (r *restoreRun) restoreUser(ctx context.Context, u, current *User) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	if current == nil {
		if err := r.client.CreateUserOf(ctx, u.toProto()); !errors.Is(err, client.UserExists) {
			return err
		}
		return nil
	}

	if missing := u.groupsMissingFrom(current); len(missing) > 0 {
		if err := r.client.SetUserGroups(ctx, u.Name, slices.Concat(current.Groups, missing)); err != nil {
			return err
		}
		r.options.Note(fmt.Sprintf("the existing user %s was added to these groups: %s", u.Name,
			formatTruncatedList(missing)))
	}

	if u.Quota != nil && current.Quota == nil {
		return r.client.SetQuota(ctx, u.Name, u.Quota.toProto())
	}
	return nil
}

func (u *User) toProto() *multiraftv1.CreateUserRequest {
	req := &multiraftv1.CreateUserRequest{Name: u.Name, Quota: u.Quota.toProto(), Groups: u.Groups}
	for _, k := range u.Keys {
		req.Keys = append(req.Keys, &multiraftv1.PasswordKeys{
			Mechanism:  k.Mechanism,
			Salt:       k.Salt,
			Iterations: k.Iterations,
			StoredKey:  k.StoredKey,
			ServerKey:  k.ServerKey,
		})
	}
	return req
}

// reportInactiveACLs warns about ACLs that can never match a client. For example, an earlier
// version of mrctl does not record that an ACL's host is a CIDR range. After a restore of such a
// backup, a deny ACL for a range no longer denies any client.
func (r *restoreRun) reportInactiveACLs(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	rules, err := r.client.ListRules(ctx, "")
	if err != nil {
		return fmt.Errorf("cannot check the restored ACLs: %w", err)
	}

	inactive, denies := 0, 0
	for _, rule := range rules {
		if rule.GetNeverMatches() == "" {
			continue
		}
		inactive++
		if rule.GetDeny() {
			denies++
		}
	}

	if inactive > 0 {
		r.options.Note(fmt.Sprintf(
			"ACLs that never match: %d, of which deny ACLs: %d; to see them with the reasons, run: mrctl acl list",
			inactive, denies))
	}
	return nil
}

func (r *restoreRun) reportRestoredUsers(p *restorePlan) {
	source, target := r.manifest.Access, p.access.target
	created := slices.DeleteFunc(source.restorableUsers(), func(u User) bool { return target.user(u.Name) != nil })
	r.options.Note(fmt.Sprintf("users restored: %d, ACLs restored: %d", len(created),
		len(source.Rules)-len(p.access.refusedDenies)))

	for _, change := range source.changesIn(target) {
		r.options.Note(change)
	}
	if source.losesAnonymousClientsIn(target) {
		r.options.Note("allow ACLs for User:* admitted clients without credentials in the backed-up cluster, but " +
			"do not in this one; to admit them, add the same ACLs for User:ANONYMOUS")
	}

	var withoutKeys []string
	for _, u := range created {
		if len(u.Keys) == 0 && u.Name != anonymousUser {
			withoutKeys = append(withoutKeys, u.Name)
		}
	}
	if len(withoutKeys) > 0 {
		r.options.Note("these users were restored without a password and need a client certificate or a new password " +
			"(mrctl user password NAME): " + formatTruncatedList(withoutKeys))
	}

	if !source.DistinguishedNames && slices.ContainsFunc(source.Rules, Rule.mayNameCertificate) {
		r.options.Note("ACLs for distinguished names, such as User:CN=NAME, apply to certificates in this cluster, " +
			"but may have had no effect in the backed-up one; to review them, run: mrctl acl list")
	}
	if source.AuthenticationRequired && !target.AuthenticationRequired && !p.access.requiresAuthentication {
		r.adviseOnTarget("the backed-up cluster required authentication but this one does not; to require it, " +
			"enable authorization and run: mrctl cluster authentication required")
	}
}
