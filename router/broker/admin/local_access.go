package admin

import (
	"context"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// The user and ACL operations below are forwarded to the metadata leader. A change is sent with the
// client's identity, and the leader authorizes it. A request that only lists users or ACLs is sent
// with this node's identity, so the caller must authorize it.

// Users lists all users, without their credentials.
func (d *Local) Users(ctx context.Context) (*multiraftv1.ListUsersResponse, error) {
	return d.admin.Access.ListUsers(access.ContextWithoutCaller(ctx), &multiraftv1.ListUsersRequest{})
}

// Rules returns all ACLs. The metadata leader sends them only if this node's copy is out of date.
func (d *Local) Rules(ctx context.Context) (*acl.Rules, error) {
	local := d.deps.Backend.Table().Meta.Access()
	resp, err := d.admin.Access.ListRules(access.ContextWithoutCaller(ctx),
		&multiraftv1.ListRulesRequest{KnownRevision: new(local.Revision())})
	if err != nil {
		return nil, err
	}
	if resp.GetUnchanged() {
		return local.Rules(), nil
	}

	listed, err := parseACLs(resp.GetRules())
	return acl.New(metadata.RulesFromProto(listed)), err
}

// CheckAcceptsACLs returns an error if the cluster neither enforces nor prepares ACLs.
func (d *Local) CheckAcceptsACLs(ctx context.Context) error {
	s := d.admin.Access
	if s.deps.Config.Authorizer.Checks() || !s.hasStrictACLs() {
		return nil
	}

	// Ask the leader, because this node may not have applied the latest change.
	list, err := d.Users(ctx)
	if err == nil && !list.GetAuthorization() && !list.GetPreparing() {
		return errAuthorizationOff()
	}
	return err
}

// ChangeRules adds and removes ACLs in one atomic change.
func (d *Local) ChangeRules(ctx context.Context, add, remove []acl.Rule) error {
	return d.admin.Access.changeAccessAndWait(ctx, func() (uint64, error) {
		resp, err := d.admin.Access.ChangeRules(ctx, &multiraftv1.ChangeRulesRequest{
			Add:    toAPIAccessRules(add),
			Remove: toAPIAccessRules(remove),
		})
		return resp.GetRevision(), err
	})
}

// AlterUser changes a user's credentials and quotas.
func (d *Local) AlterUser(ctx context.Context, req *multiraftv1.AlterUserRequest) error {
	return d.admin.Access.changeAccessAndWait(ctx, func() (uint64, error) {
		resp, err := d.admin.Access.AlterUser(ctx, req)
		return resp.GetRevision(), err
	})
}

// CheckQuotaChange returns an error if AlterQuota would reject the change.
func (d *Local) CheckQuotaChange(c accessspec.QuotaChange) error {
	return d.admin.Access.checkQuotaChange(c)
}

// AlterQuota sets or removes limits of a user, a client ID or both.
func (d *Local) AlterQuota(ctx context.Context, c accessspec.QuotaChange) error {
	return d.admin.Access.changeAccessAndWait(ctx, func() (uint64, error) {
		resp, err := d.admin.Access.AlterQuota(ctx, &multiraftv1.AlterQuotaRequest{Quota: c.ToAPI()})
		return resp.GetRevision(), err
	})
}

func toAPIAccessRules(rules []acl.Rule) (all []*multiraftv1.AccessRule) {
	for _, r := range rules {
		all = append(all, toAPIAccessRule(r))
	}
	return all
}
