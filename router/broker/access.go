package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Access looks after users and rules.
type Access struct{ *deps }

// changed has the node that leads the metadata group make a change, from what it knows, and returns what was before. When somebody else has
// made another one meanwhile, it begins anew.
func (s *Access) changed(ctx context.Context, h *dispatch.Hosted, make func(*metadata.Access) (*metav1.ChangeAccess, error)) (*metadata.Access, error) {
	if !s.core.Version().Has(raftcore.FeatureAccessControl) {
		return nil, notYet(s.core, usersKept, raftcore.FeatureAccessControl)
	}
	for {
		before := s.core.Table().Meta.Access()
		c, err := make(before)
		if err != nil {
			return nil, err
		}
		revision := before.Revision()
		c.Revision = &revision
		_, err = s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
		if err != nil && !errors.Is(err, metadata.ErrAccessChanged) {
			return nil, err
		}
		// Whoever asked hears of it when it shows here: one node at least then lets a user in who comes at once.
		shows := s.calls.Poll(ctx, func() bool { return s.core.Table().Meta.Access() != before })
		switch {
		case err == nil:
			s.noteChange(ctx, c)
			return before, nil
		case !shows:
			return nil, cmp.Or(ctx.Err(), flow.ErrStopping())
		}
	}
}

// manage is atLeader for the calls of AccessService. here makes the change, and says how it went.
func manage[T any](ctx context.Context, s *Access, req proto.Message, here func(context.Context, *dispatch.Hosted) (*T, error)) (*T, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	if known, _ := s.core.Table().Meta.KnownByAll(); !known.Has(raftcore.FeatureAccessControl) { // the leader may be of a build that knows no such call
		return nil, notYet(s.core, usersKept, raftcore.FeatureAccessControl)
	}
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req, here)
}

// look is for calls that only look: here is what this node says where the metadata leader can't be asked.
func look[T any](ctx context.Context, s *Access, req proto.Message, here func(*metadata.Access) *T) (*T, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	if resp, ok := askMetadataLeader[T](ctx, s.routes, req); ok {
		return resp, nil
	}
	return here(s.core.Table().Meta.Access()), nil
}

// ChangeRules adds rules and removes others.
func (s *Access) ChangeRules(ctx context.Context, req *multiraftv1.ChangeRulesRequest) (*multiraftv1.ChangeRulesResponse, error) {
	return manage(ctx, s, req, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.ChangeRulesResponse, error) {
		add, err := rulesOf(req.GetAdd())
		if err != nil {
			return nil, err
		}
		remove, err := rulesOf(req.GetRemove())
		if err != nil {
			return nil, err
		}
		if len(add)+len(remove) == 0 {
			return nil, reason.InvalidField("add", "the request has no ACLs to add or remove")
		}
		before, err := s.changed(ctx, h, func(*metadata.Access) (*metav1.ChangeAccess, error) {
			return &metav1.ChangeAccess{Rules: add, Lifted: remove}, nil
		})
		if err != nil {
			return nil, err
		}
		return &multiraftv1.ChangeRulesResponse{Added: uint32(len(add) - present(before, add)), Removed: uint32(present(before, remove))}, nil
	})
}

// present counts the rules that there are.
func present(a *metadata.Access, rules []*metav1.Rule) (n int) {
	for _, r := range rules {
		if a.Rules().Has(metadata.RuleOf(r)) {
			n++
		}
	}
	return n
}

// ListRules lists rules, as ListUsers does users.
func (s *Access) ListRules(ctx context.Context, req *multiraftv1.ListRulesRequest) (*multiraftv1.ListRulesResponse, error) {
	return look(ctx, s, req, func(a *metadata.Access) *multiraftv1.ListRulesResponse {
		list := a.Rules().List()
		if req.GetPrincipal() != "" {
			list = a.Rules().Of(req.GetPrincipal())
		}
		resp := &multiraftv1.ListRulesResponse{}
		for _, r := range list {
			resp.Rules = append(resp.Rules, ruleProto(r))
		}
		return resp
	})
}

// ExplainAccess says which rule decides, as this node knows them: it is the one that lets in, or does not.
func (s *Access) ExplainAccess(_ context.Context, req *multiraftv1.ExplainAccessRequest) (*multiraftv1.ExplainAccessResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	rule, err := ruleOf(&multiraftv1.AccessRule{Principal: req.GetPrincipal(), Operation: req.GetOperation(), Kind: req.GetKind(), Name: req.GetName()})
	if err != nil {
		return nil, err
	}
	r := metadata.RuleOf(rule)
	user, named := metadata.UserOf(r.Principal)
	if !named {
		return nil, reason.InvalidField("principal", "cannot check permissions for the wildcard principal %s; specify a single user", r.Principal)
	}
	d, admin := s.cfg.Gate.Explain(access.Caller{User: user, Host: req.GetHost()}, r.Operation, r.Resource)
	resp := &multiraftv1.ExplainAccessResponse{Allowed: d.Allowed, Admin: admin, Authorization: s.cfg.Gate.On()}
	if d.By != nil {
		resp.Rule = ruleProto(*d.By)
	}
	return resp, nil
}

// SetAuthorization has rules asked, or not.
func (s *Access) SetAuthorization(ctx context.Context, req *multiraftv1.SetAuthorizationRequest) (*multiraftv1.SetAuthorizationResponse, error) {
	return manage(ctx, s, req, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.SetAuthorizationResponse, error) {
		if req.First != nil {
			return &multiraftv1.SetAuthorizationResponse{}, s.found(ctx, h, req.GetFirst())
		}
		on := req.GetOn()
		if on {
			if err := s.mayAuthorize(ctx); err != nil {
				return nil, err
			}
		}
		_, err := s.changed(ctx, h, func(*metadata.Access) (*metav1.ChangeAccess, error) {
			return &metav1.ChangeAccess{Authorization: &on}, nil
		})
		return &multiraftv1.SetAuthorizationResponse{}, err
	})
}

// found has a new cluster ask rules, with a first user if there is one. Of the nodes that found it one is first.
func (s *Access) found(ctx context.Context, h *dispatch.Hosted, first *multiraftv1.CreateUserRequest) error {
	if !s.core.Version().Has(raftcore.FeatureAccessControl) {
		return notYet(s.core, usersKept, raftcore.FeatureAccessControl)
	}
	c := &metav1.ChangeAccess{Revision: new(uint64), Authorization: new(bool)}
	if *c.Authorization = true; first.GetName() != "" {
		c.Users = []*metav1.User{{Name: first.GetName(), Credentials: credentialsOf(first.GetKeys())}}
	}
	_, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
	if errors.Is(err, metadata.ErrAccessChanged) {
		return nil
	}
	if err == nil {
		s.noteChange(ctx, c)
	}
	return err
}

// mayAuthorize keeps a cluster from locking out its own nodes, or whoever asks for it.
func (s *Access) mayAuthorize(ctx context.Context) error {
	if unproven := s.unproven(ctx); len(unproven) > 0 {
		return reason.Errorf(reason.NodeUnproven, "cannot enable authorization: nodes %v are unreachable or cannot authenticate to the other nodes. Start every node with --client-tls-ca and a certificate that contains its node ID. To issue a certificate, run: mrctl cert node DIR ID HOST", unproven)
	}
	who, outside := access.Of(ctx)
	if !outside || who.Node != 0 {
		return nil
	}
	if d, _ := s.cfg.Gate.Explain(who, acl.Alter, acl.TheCluster); !d.Allowed {
		return reason.Errorf(reason.NotAllowed, "cannot enable authorization: you (%s) would lose the permission to disable it again. Log in as an administrator with mrctl --user or --tls-cert. An administrator has the alter permission on the cluster or is listed in --admins on every node", who.Principal())
	}
	return nil
}

// unproven returns the nodes that the others would take for clients. One that is alone has no others.
func (s *Access) unproven(ctx context.Context) []raftcore.NodeID {
	nodes := s.core.Table().Meta.Nodes()
	if len(nodes) == 1 {
		return nil
	}
	ids := make([]raftcore.NodeID, len(nodes))
	for i, n := range nodes {
		ids[i] = raftcore.NodeID(n.GetNodeId())
	}
	answers := s.inspector.askAll(ctx, ids, &multiraftv1.NodeStatusRequest{GroupIds: []uint64{uint64(raftcore.MetadataGroup)}})
	return slices.DeleteFunc(ids, func(n raftcore.NodeID) bool { return answers[n].GetProven() })
}

// mayTopic says whether somebody may do something with a topic. Of one that he may not even know he hears what he hears of one that there
// is not.
func mayTopic(ctx context.Context, s *deps, op acl.Operation, id uint64) error {
	if !s.cfg.Gate.On() {
		return nil
	}
	table := s.core.Table()
	t, ok := table.Meta.Known(id)
	if !ok {
		return nil // the service says so
	}
	on := acl.Resource{Kind: acl.Topic, Name: t.GetName()}
	err := s.cfg.Gate.May(ctx, op, on)
	if err != nil && access.Final(err) && !s.cfg.Gate.Sees(ctx, on) {
		return unknownID(table, id)
	}
	return err
}

// MayTopic checks whether the caller in ctx may perform op on a topic. A topic that the caller may
// not describe is reported as unknown.
func (s *Access) MayTopic(ctx context.Context, op acl.Operation, id uint64) error {
	return mayTopic(ctx, s.deps, op, id)
}

// noteChange tells an auditor what has become of who may do what.
func (s *Access) noteChange(ctx context.Context, c *metav1.ChangeAccess) {
	who, outside := access.Of(ctx)
	if !outside {
		who.Node = uint64(s.core.Node())
	}
	for _, what := range changesIn(c) {
		s.cfg.Gate.Note(access.Event{Who: who, Act: what, Decision: access.Done})
	}
}

func changesIn(c *metav1.ChangeAccess) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	for _, name := range c.GetGone() {
		add("delete user %s", name)
	}
	for _, u := range c.GetUsers() {
		add("put user %s", u.GetName())
	}
	for _, r := range c.GetLifted() {
		add("remove rule: %s", metadata.RuleOf(r))
	}
	for _, r := range c.GetRules() {
		add("add rule: %s", metadata.RuleOf(r))
	}
	if c.Authorization != nil {
		add("authorization: %v", c.GetAuthorization())
	}
	if c.Quota != nil {
		add("set the default user quota: %d bytes per second for appends, %d bytes per second for reads", c.GetQuota().GetAppendBytes(), c.GetQuota().GetReadBytes())
	}
	return all
}
