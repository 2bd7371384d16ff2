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
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UserExists, reason.AuthorizationOff),
		Audit:     auditWith(createUserActions, audit.CreateUser, audit.AddACL),
	},
	{
		Name:      "AlterUser",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Alter, "cluster", authorizeAlterUser)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownUser),
		Audit:     auditWith(alterUserActions, audit.SetPassword, audit.SetQuota, audit.SetGroups),
	},
	{
		Name:      "AlterQuota",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit:     auditWith(alterQuotaActions, audit.SetQuota),
	},
	{
		Name:      "DeleteUser",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownUser),
		Audit: auditAs("delete-user",
			func(_ *metadata.State, r *multiraftv1.DeleteUserRequest) audit.Action {
				return actionOn(audit.UserTarget(r.GetName()))
			}),
	},
	{
		Name:      "SignOut",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Alter, "cluster", authorizeSignOut)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("sign-out", func(_ *metadata.State, r *multiraftv1.SignOutRequest) audit.Action {
			return actionOn(audit.UserTarget(r.GetName()))
		}),
	},
	{
		Name:      "ListUsers",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{newPermission(acl.Describe, "cluster", authorizeListUsers)},
		Reasons:   nodeReasons(reason.NotAllowed),
	},
	{
		Name:      "ChangeRules",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.AuthorizationOff),
		Audit:     auditWith(changeRulesActions, audit.AddACL, audit.RemoveACL),
	},
	{
		Name:      "ListRules",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Describe)},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ExplainAccess",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Describe)},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name:      "SetAuthorization",
		HandledBy: "AccessAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.NodeUnverified, reason.NotAllowed),
		Audit:     auditWith(setAuthorizationActions, audit.SetAuthorization, audit.SetAuthentication),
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
