package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

var accessService = newService("AccessService", []*RPC{
	{
		Name:      "CreateUser",
		Purpose:   "Creates a [user](authentication.md) from salted SCRAM credentials.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UserExists, reason.AuthorizationOff),
		Audit:     auditWith(createUserActions, "user, ACL", audit.CreateUser, audit.AddACL),
	},
	{
		Name:      "AlterUser",
		Purpose:   "Changes a user's password, quota or groups.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Alter, "cluster", authorizeAlterUser)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownUser),
		Audit: auditWith(alterUserActions, "user, or cluster for the default quota",
			audit.SetPassword, audit.SetQuota, audit.SetGroups),
	},
	{
		Name:      "AlterQuota",
		Purpose:   "Sets or removes limits of a user, a client ID or both.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit:     auditWith(alterQuotaActions, "user, or cluster for the other quotas", audit.SetQuota),
	},
	{
		Name:      "DeleteUser",
		Purpose:   "Deletes a user and the user's allow ACLs and quotas.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownUser),
		Audit: auditAs("delete-user", "user",
			func(_ *metadata.State, r *multiraftv1.DeleteUserRequest) audit.Action {
				return actionOn(audit.UserTarget(r.GetName()))
			}),
	},
	{
		Name:      "SignOut",
		Purpose:   "Ends a user's [sessions](console.md#sessions) in the web console.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Alter, "cluster", authorizeSignOut)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("sign-out", "user", func(_ *metadata.State, r *multiraftv1.SignOutRequest) audit.Action {
			return actionOn(audit.UserTarget(r.GetName()))
		}),
	},
	{
		Name: "ListUsers",
		Purpose: "Lists all users and quotas. Comparing passwords needs the alter permission on the cluster. " +
			"A user needs no permission for its own quotas.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Describe, "cluster", authorizeListUsers)},
		Reasons:   nodeReasons(reason.NotAllowed),
	},
	{
		Name:      "ChangeRules",
		Purpose:   "Adds and removes [ACLs](acls.md).",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.AuthorizationOff),
		Audit:     auditWith(changeRulesActions, "ACL", audit.AddACL, audit.RemoveACL),
	},
	{
		Name:      "ListRules",
		Purpose:   "Lists ACLs.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Describe)},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ExplainAccess",
		Purpose:   "Returns whether a principal may perform an operation, and which ACL allows or denies it.",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Describe)},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name: "SetAuthorization",
		Purpose: "Enables, prepares or disables authorization, or sets whether [authentication is " +
			"required](acls.md#requiring-authentication).",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.NodeUnverified, reason.NotAllowed),
		Audit:     auditWith(setAuthorizationActions, "cluster", audit.SetAuthorization, audit.SetAuthentication),
	},
})

// authorizeSignOut lets users end their own sessions without an ACL.
func authorizeSignOut(a *Authorizer, r *multiraftv1.SignOutRequest) error {
	if user := access.UserFromContext(a.ctx); user != "" && user == r.GetName() {
		return nil
	}
	return a.authorizeClusterOp(acl.Alter)
}

// authorizeListUsers lets only a caller that may change passwords compare them, because a comparison is a
// guess that leaves no failed login behind.
func authorizeListUsers(a *Authorizer, r *multiraftv1.ListUsersRequest) error {
	if len(r.GetCompare()) > 0 {
		if err := a.authorizeClusterOp(acl.Alter); err != nil {
			return err
		}
	} else if r.GetAcceptsOwnQuotas() && access.UserFromContext(a.ctx) != "" {
		return nil
	}
	return a.authorizeClusterOp(acl.Describe)
}

// authorizeAlterUser authorizes an AlterUser request:
//   - A user who has logged in with a password may change it. With a token or a certificate, the password
//     would outlast the access that its issuer grants.
//   - Changing a quota requires the alter-configs permission on the cluster, as in Kafka.
//   - The alter permission on the cluster allows any change.
func authorizeAlterUser(a *Authorizer, r *multiraftv1.AlterUserRequest) error {
	caller, _ := access.CallerFromContext(a.ctx)
	switch {
	case r.Groups != nil:
	case r.Quota == nil && !r.GetPartly() && caller.UsesPassword() && caller.User == r.GetName():
		return nil
	case r.Quota != nil && len(r.GetKeys()) == 0 &&
		a.gate.HasPermission(a.ctx, acl.AlterConfigs, acl.ClusterResource):
		return nil
	}
	return a.authorizeClusterOp(acl.Alter)
}
