package access

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// LocksOut reports whether a change to the users and ACLs would remove the last administrator who
// can log in while authorization is enabled. The before argument is the state without the change.
// An administrator is listed in Config.Admins or has the alter permission on the cluster.
//
// The cluster does not know which certificates and tokens exist. An administrator therefore counts
// only if it has a password, or if it is the caller in ctx and did not use a password. ACLs are
// evaluated for the caller's IP address. A node is never locked out.
func (g *Gate) LocksOut(ctx context.Context, before *metadata.Access, change *metav1.ChangeAccess) bool {
	caller, hasCaller := CallerFromContext(ctx)
	enabledBefore, enabledAfter := before.Authorization(), before.Authorization()
	if change.Authorization != nil {
		enabledAfter = change.GetAuthorization()
	}
	if g == nil || !hasCaller || caller.Node != 0 || !enabledAfter && !g.cfg.Insists {
		return false
	}
	if g.hasAdmin(caller, usersAfterChange(before, change), clusterACLsAfterChange(before, change)) {
		return false
	}
	// The change leaves no administrator who can log in. That is a lockout only if the change
	// enables authorization or there was such an administrator before. Otherwise, users must still
	// be able to make changes, such as to their passwords.
	return enabledAfter && !enabledBefore || g.hasAdmin(caller, before.Users(), before.Rules())
}

// hasAdmin reports whether the caller or one of the users is an administrator who can log in.
func (g *Gate) hasAdmin(caller Caller, users []*metav1.User, rules *acl.Rules) bool {
	isAdmin := func(c Caller) bool {
		return g.IsAdmin(c) || rules.Decide(c.toACLCaller(), acl.Alter, acl.ClusterResource).Allowed
	}
	return !caller.UsesPassword() && isAdmin(caller) || slices.ContainsFunc(users, func(u *metav1.User) bool {
		return len(u.GetCredentials()) > 0 && isAdmin(Caller{User: u.GetName(), Host: caller.Host})
	})
}

// usersAfterChange returns the users that exist after the change, in no particular order.
func usersAfterChange(before *metadata.Access, change *metav1.ChangeAccess) []*metav1.User {
	isReplaced := map[string]bool{}
	for _, name := range change.GetGone() {
		isReplaced[name] = true
	}
	for _, u := range change.GetUsers() {
		isReplaced[u.GetName()] = true
	}
	kept := slices.DeleteFunc(slices.Clone(before.Users()), func(u *metav1.User) bool { return isReplaced[u.GetName()] })
	return append(kept, change.GetUsers()...)
}

// clusterACLsAfterChange returns the ACLs with the change applied to the cluster resource only.
// ACLs on other resources stay as they were. Like the metadata state machine, it applies removals
// before additions, and removes a deleted user's ACLs.
func clusterACLsAfterChange(before *metadata.Access, change *metav1.ChangeAccess) *acl.Rules {
	rules := before.Rules()
	var removed []acl.Rule
	for _, name := range change.GetGone() {
		removed = append(removed, rules.Of(metadata.PrincipalOf(name))...)
	}
	for _, r := range change.GetLifted() {
		removed = append(removed, metadata.RuleFromProto(r))
	}
	for _, r := range removed {
		if r.Kind == acl.Cluster && rules.Has(r) {
			rules = rules.Without(r)
		}
	}
	for _, added := range change.GetRules() {
		// Stop adding at metadata.RulesMax. The state machine rejects a change that exceeds that
		// limit anyway.
		if r := metadata.RuleFromProto(added); r.Kind == acl.Cluster && !rules.Has(r) && rules.Len() < metadata.RulesMax {
			rules = rules.With(r)
		}
	}
	return rules
}
