package access

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// LocksOut reports whether a change to the users and ACLs would leave no administrator who can log
// in, while authorization is enabled. An administrator is listed in Config.Admins or has the alter
// permission on the cluster. The before argument is the state without the change.
//
// An administrator can log in if it has a password. The cluster keeps no list of certificates and
// tokens, so the only other administrator that counts is the caller in ctx, if it logged in without
// a password.
//
// ACLs are evaluated for the caller's IP address. A node is never locked out.
func (g *Authorizer) LocksOut(ctx context.Context, before *metadata.Access, change *metav1.ChangeAccess) bool {
	caller, hasCaller := CallerFromContext(ctx)
	enabledBefore := before.Authorization()
	enabledAfter := before.Authorization()
	if change.Authorization != nil {
		enabledAfter = change.GetAuthorization()
	}
	if g == nil || !hasCaller || caller.Node != 0 || !enabledAfter && !g.cfg.Insists {
		return false
	}
	if g.hasAdmin(caller, usersAfterChange(before, change), clusterACLsAfterChange(before, change)) {
		return false
	}

	// After the change, no administrator could log in. Report a lockout if the change enables
	// authorization, or removes the last administrator. If there was already none, allow the
	// change, so that users can still change their passwords, for example.
	return enabledAfter && !enabledBefore || g.hasAdmin(caller, before.Users(), before.Rules())
}

// hasAdmin reports whether the caller or one of the users is an administrator who can log in.
func (g *Authorizer) hasAdmin(caller Caller, users []*metav1.User, rules *acl.Rules) bool {
	isAdmin := func(c Caller, groups []string) bool {
		who := g.aclCallerWith(c, groups)
		return g.isAdmin(who) || rules.Decide(who, acl.Alter, acl.ClusterResource).Allowed
	}

	var callerGroups []string
	for _, u := range users {
		if len(u.GetCredentials()) > 0 && isAdmin(Caller{User: u.GetName(), Host: caller.Host}, u.GetGroups()) {
			return true
		}
		if name, isCertificate := acl.ParseDistinguishedName(u.GetName()); u.GetName() == caller.User ||
			isCertificate && name == caller.Certificate && g.isStrict() {
			callerGroups = append(callerGroups, u.GetGroups()...)
		}
	}
	return !caller.UsesPassword() && isAdmin(caller, callerGroups)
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

	kept := slices.DeleteFunc(slices.Clone(before.Users()), func(u *metav1.User) bool {
		return isReplaced[u.GetName()]
	})
	return append(kept, change.GetUsers()...)
}

// clusterACLsAfterChange predicts the ACLs on the cluster resource after a change to the users and
// ACLs. ACLs on other resources, such as topics, are returned unchanged. Like the metadata state
// machine, it applies removals before additions, and removes a deleted user's ACLs.
func clusterACLsAfterChange(before *metadata.Access, change *metav1.ChangeAccess) *acl.Rules {
	rules := before.Rules()
	var removed []acl.Rule
	for _, name := range change.GetGone() {
		removed = append(removed, rules.Of(metadata.PrincipalOf(name))...)
	}

	removed = append(removed, metadata.RulesFromProto(change.GetLifted())...)
	isElsewhere := func(r acl.Rule) bool { return r.Kind != acl.Cluster }
	return rules.Without(slices.DeleteFunc(removed, isElsewhere)...).
		With(slices.DeleteFunc(metadata.RulesFromProto(change.GetRules()), isElsewhere)...)
}
