package api

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// accessService looks after users and rules.
type accessService struct{ *viewService }

// changed has the node that leads the metadata group make a change, from what it knows, and returns what was before. When somebody else has
// made another one meanwhile, it begins anew.
func (s *accessService) changed(ctx context.Context, h *dispatch.Hosted, make func(*metadata.Access) (*metav1.ChangeAccess, error)) (*metadata.Access, error) {
	if !s.core.Version().Has(raftcore.FeatureAccessControl) {
		return nil, s.notYet(usersKept, raftcore.FeatureAccessControl)
	}
	for {
		before := s.core.Table().Meta.Access()
		c, err := make(before)
		if err != nil {
			return nil, err
		}
		revision := before.Revision()
		c.Revision = &revision
		_, err = s.command(ctx, h, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
		if err != nil && !errors.Is(err, metadata.ErrAccessChanged) {
			return nil, err
		}
		// Whoever asked hears of it when it shows here: one node at least then lets a user in who comes at once.
		shows := s.poll(ctx, func() bool { return s.core.Table().Meta.Access() != before })
		switch {
		case err == nil:
			s.noteChange(ctx, c)
			return before, nil
		case !shows:
			return nil, cmp.Or(ctx.Err(), errStopping())
		}
	}
}

// manage is atLeader for the calls of AccessService. here makes the change, and says how it went.
func manage[T any](ctx context.Context, s *accessService, here func(context.Context, *dispatch.Hosted) (T, error), there func(context.Context, multiraftv1.AccessServiceClient) (T, error)) (T, error) {
	var none T
	if err := s.enter(); err != nil {
		return none, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if known, _ := s.core.Table().Meta.KnownByAll(); !known.Has(raftcore.FeatureAccessControl) { // the leader may be of a build that knows no such call
		return none, s.notYet(usersKept, raftcore.FeatureAccessControl)
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown, here, func(ctx context.Context, conn *grpc.ClientConn) (T, error) {
		return there(ctx, multiraftv1.NewAccessServiceClient(conn))
	})
}

// look is for calls that only look: here is what this node says where the metadata leader can't be asked.
func look[T any](ctx context.Context, s *accessService, here func(*metadata.Access) T, there func(context.Context, multiraftv1.AccessServiceClient) (T, error)) (T, error) {
	if err := s.enter(); err != nil {
		var none T
		return none, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if resp, ok := askMetadataLeader(ctx, s.seam, func(ctx context.Context, conn *grpc.ClientConn) (T, error) {
		return there(ctx, multiraftv1.NewAccessServiceClient(conn))
	}); ok {
		return resp, nil
	}
	return here(s.core.Table().Meta.Access()), nil
}

// ChangeRules adds rules and removes others.
func (s *accessService) ChangeRules(ctx context.Context, req *multiraftv1.ChangeRulesRequest) (*multiraftv1.ChangeRulesResponse, error) {
	return manage(ctx, s, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.ChangeRulesResponse, error) {
		add, err := rulesOf(req.GetAdd())
		if err != nil {
			return nil, err
		}
		remove, err := rulesOf(req.GetRemove())
		if err != nil {
			return nil, err
		}
		if len(add)+len(remove) == 0 {
			return nil, badField("add", "the request has no ACLs to add or remove")
		}
		before, err := s.changed(ctx, h, func(*metadata.Access) (*metav1.ChangeAccess, error) {
			return &metav1.ChangeAccess{Rules: add, Lifted: remove}, nil
		})
		if err != nil {
			return nil, err
		}
		return &multiraftv1.ChangeRulesResponse{Added: uint32(len(add) - present(before, add)), Removed: uint32(present(before, remove))}, nil
	}, func(ctx context.Context, c multiraftv1.AccessServiceClient) (*multiraftv1.ChangeRulesResponse, error) {
		return c.ChangeRules(ctx, req)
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
func (s *accessService) ListRules(ctx context.Context, req *multiraftv1.ListRulesRequest) (*multiraftv1.ListRulesResponse, error) {
	return look(ctx, s, func(a *metadata.Access) *multiraftv1.ListRulesResponse {
		list := a.Rules().List()
		if req.GetPrincipal() != "" {
			list = a.Rules().Of(req.GetPrincipal())
		}
		resp := &multiraftv1.ListRulesResponse{}
		for _, r := range list {
			resp.Rules = append(resp.Rules, ruleProto(r))
		}
		return resp
	}, func(ctx context.Context, c multiraftv1.AccessServiceClient) (*multiraftv1.ListRulesResponse, error) {
		return c.ListRules(ctx, req)
	})
}

// ExplainAccess says which rule decides, as this node knows them: it is the one that lets in, or does not.
func (s *accessService) ExplainAccess(_ context.Context, req *multiraftv1.ExplainAccessRequest) (*multiraftv1.ExplainAccessResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	rule, err := ruleOf(&multiraftv1.AccessRule{Principal: req.GetPrincipal(), Operation: req.GetOperation(), Kind: req.GetKind(), Name: req.GetName()})
	if err != nil {
		return nil, err
	}
	r := metadata.RuleOf(rule)
	user, named := metadata.UserOf(r.Principal)
	if !named {
		return nil, badField("principal", "cannot check permissions for the wildcard principal %s; specify a single user", r.Principal)
	}
	d, admin := s.cfg.Gate.Explain(access.Caller{User: user, Host: req.GetHost()}, r.Operation, r.Resource)
	resp := &multiraftv1.ExplainAccessResponse{Allowed: d.Allowed, Admin: admin, Authorization: s.cfg.Gate.On()}
	if d.By != nil {
		resp.Rule = ruleProto(*d.By)
	}
	return resp, nil
}

// SetAuthorization has rules asked, or not.
func (s *accessService) SetAuthorization(ctx context.Context, req *multiraftv1.SetAuthorizationRequest) (*multiraftv1.SetAuthorizationResponse, error) {
	return manage(ctx, s, func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.SetAuthorizationResponse, error) {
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
	}, func(ctx context.Context, c multiraftv1.AccessServiceClient) (*multiraftv1.SetAuthorizationResponse, error) {
		return c.SetAuthorization(ctx, req)
	})
}

// found has a new cluster ask rules, with a first user if there is one. Of the nodes that found it one is first.
func (s *accessService) found(ctx context.Context, h *dispatch.Hosted, first *multiraftv1.CreateUserRequest) error {
	if !s.core.Version().Has(raftcore.FeatureAccessControl) {
		return s.notYet(usersKept, raftcore.FeatureAccessControl)
	}
	c := &metav1.ChangeAccess{Revision: new(uint64), Authorization: new(bool)}
	if *c.Authorization = true; first.GetName() != "" {
		c.Users = []*metav1.User{{Name: first.GetName(), Credentials: credentialsOf(first.GetKeys())}}
	}
	_, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
	if errors.Is(err, metadata.ErrAccessChanged) {
		return nil
	}
	if err == nil {
		s.noteChange(ctx, c)
	}
	return err
}

// mayAuthorize keeps a cluster from locking out its own nodes, or whoever asks for it.
func (s *accessService) mayAuthorize(ctx context.Context) error {
	if unproven := s.unproven(ctx); len(unproven) > 0 {
		return fail(reason.NodeUnproven, "cannot enable authorization: nodes %v are unreachable or cannot authenticate to the other nodes. Start every node with --client-tls-ca and a certificate that contains its node ID. To issue a certificate, run: mrctl cert node DIR ID HOST", unproven)
	}
	who, outside := access.Of(ctx)
	if !outside || who.Node != 0 {
		return nil
	}
	if d, _ := s.cfg.Gate.Explain(who, acl.Alter, acl.TheCluster); !d.Allowed {
		return fail(reason.NotAllowed, "cannot enable authorization: you (%s) would lose the permission to disable it again. Log in as an administrator with mrctl --user or --tls-cert. An administrator has the alter permission on the cluster or is listed in --admins on every node", who.Principal())
	}
	return nil
}

// unproven returns the nodes that the others would take for clients. One that is alone has no others.
func (s *accessService) unproven(ctx context.Context) []raftcore.NodeID {
	nodes := s.core.Table().Meta.Nodes()
	if len(nodes) == 1 {
		return nil
	}
	ids := make([]raftcore.NodeID, len(nodes))
	for i, n := range nodes {
		ids[i] = raftcore.NodeID(n.GetNodeId())
	}
	answers := s.askAll(ctx, ids, &multiraftv1.NodeStatusRequest{GroupIds: []uint64{uint64(raftcore.MetadataGroup)}})
	return slices.DeleteFunc(ids, func(n raftcore.NodeID) bool { return answers[n].GetProven() })
}
