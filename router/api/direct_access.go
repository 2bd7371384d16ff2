package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// What Direct has for users and rules goes to whoever leads the metadata group, as AccessService does. Changes are made for who asks, and
// that node asks once more whether he may. What there is it tells this node: which right it takes to see it depends on the protocol.

// Users are all users, without their keys.
func (d *Direct) Users(ctx context.Context) (*multiraftv1.ListUsersResponse, error) {
	return d.users.ListUsers(access.AsNode(ctx), &multiraftv1.ListUsersRequest{})
}

// Rules are all rules.
func (d *Direct) Rules(ctx context.Context) (all []acl.Rule, err error) {
	resp, err := d.users.ListRules(access.AsNode(ctx), &multiraftv1.ListRulesRequest{})
	if err != nil {
		return nil, err
	}
	listed, err := rulesOf(resp.GetRules())
	for _, r := range listed {
		all = append(all, metadata.RuleOf(r))
	}
	return all, err
}

// ChangeRules adds rules and removes others, all or none.
func (d *Direct) ChangeRules(ctx context.Context, add, remove []acl.Rule) error {
	return d.showing(ctx, func() error {
		_, err := d.users.ChangeRules(ctx, &multiraftv1.ChangeRulesRequest{Add: ruleProtos(add), Remove: ruleProtos(remove)})
		return err
	})
}

// AlterUser changes keys and quotas.
func (d *Direct) AlterUser(ctx context.Context, req *multiraftv1.AlterUserRequest) error {
	return d.showing(ctx, func() error {
		_, err := d.users.AlterUser(ctx, req)
		return err
	})
}

// showing makes a change, and waits until it shows here: else who logs in here next would be refused.
func (d *Direct) showing(ctx context.Context, change func() error) error {
	ctx, cancel := bounded(ctx)
	defer cancel()
	before := d.Table().Meta.Access().Revision()
	err := change()
	if err == nil {
		d.s.poll(ctx, func() bool { return d.Table().Meta.Access().Revision() > before })
	}
	return err
}

func ruleProtos(rules []acl.Rule) (all []*multiraftv1.AccessRule) {
	for _, r := range rules {
		all = append(all, ruleProto(r))
	}
	return all
}
