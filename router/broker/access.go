package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
)

// AccessAdmin manages users, ACLs and quotas.
type AccessAdmin struct{ *sharedDeps }

// commitAccessChange commits a change to the users and ACLs, and returns their previous state. The
// build callback computes the change from the current state, and runs again if another change
// commits first. h is this node's replica of the metadata Raft group, and must be the leader.
func (s *AccessAdmin) commitAccessChange(
	ctx context.Context, h *dispatch.Hosted, build func(*metadata.Access) (*metav1.ChangeAccess, error),
) (*metadata.Access, error) {
	if !s.backend.Version().Has(raftcore.FeatureAccessControl) {
		return nil, errNeedsUpgrade(s.backend, featureNameAccessControl, raftcore.FeatureAccessControl)
	}

	for {
		before := s.backend.Table().Meta.Access()
		c, err := build(before)
		if err != nil {
			return nil, err
		}

		// A concurrent change to the users or ACLs cannot invalidate this lockout check. The
		// proposed command carries the revision that was checked, and the state machine rejects the
		// command if the revision has changed.
		if s.cfg.AccessGate.LocksOut(ctx, before, c) {
			return nil, errLastAdmin()
		}
		if slices.ContainsFunc(c.GetRules(), (*metav1.Rule).GetHostIsRange) &&
			!s.backend.Version().Has(raftcore.FeatureACLHostRanges) {
			return nil, errNeedsUpgrade(s.backend, featureNameACLHostRanges, raftcore.FeatureACLHostRanges)
		}
		if slices.ContainsFunc(c.GetRules(), isTransactionalIDRule) &&
			!s.backend.Version().Has(raftcore.FeatureTransactions) {
			return nil, errNeedsUpgrade(s.backend, featureNameTransactionalIDACLs, raftcore.FeatureTransactions)
		}

		revision := before.Revision()
		c.Revision = &revision
		_, err = s.proposer.proposeCommand(ctx, h, &metav1.Command{
			Command: &metav1.Command_ChangeAccess{ChangeAccess: c},
		})
		if err != nil && !errors.Is(err, metadata.ErrUsersOrACLsChanged) {
			return nil, err
		}

		// Respond only after this node has applied the change, so that a new user can log in to
		// this node immediately.
		visible := s.callTracker.PollUntil(ctx, func() bool { return s.backend.Table().Meta.Access() != before })
		switch {
		case err == nil:
			audit.SetAccessChange(ctx, before, c)
			return before, nil
		case !visible:
			return nil, cmp.Or(ctx.Err(), flow.ErrStopping())
		}
	}
}

// changeAccessAndWait calls change, which modifies users or ACLs and returns their new revision. It
// waits until this node has applied that revision. Otherwise a login right after the change could
// be rejected.
func (s *AccessAdmin) changeAccessAndWait(ctx context.Context, change func() (revision uint64, err error)) error {
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	before := s.backend.Table().Meta.Access().Revision()
	revision, err := change()
	if err != nil {
		return err
	}

	// A leader on an older build returns no revision. Then wait for the next one.
	revision = max(revision, before+1)
	s.callTracker.PollUntil(ctx, func() bool { return s.backend.Table().Meta.Access().Revision() >= revision })
	return nil
}

func isTransactionalIDRule(r *metav1.Rule) bool { return r.GetKind() == uint32(acl.TransactionalID) }

// runAccessChangeOnLeader runs a request that modifies users or ACLs on the metadata leader. If
// this node is the leader, it calls serveLocally. Otherwise it forwards req.
func runAccessChangeOnLeader[T any](
	ctx context.Context,
	s *AccessAdmin,
	req proto.Message,
	serveLocally func(context.Context, *dispatch.Hosted) (*T, error),
) (*T, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	// Every node must support access control, because a metadata leader on an older build lacks
	// this RPC.
	if known, _ := s.backend.Table().Meta.KnownByAll(); !known.Has(raftcore.FeatureAccessControl) {
		return nil, errNeedsUpgrade(s.backend, featureNameAccessControl, raftcore.FeatureAccessControl)
	}
	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req, serveLocally)
}

// runAccessQueryOnLeader runs a read-only request for users or ACLs on the metadata leader. It
// calls serveLocally with the local metadata if this node is the leader or cannot reach the leader.
func runAccessQueryOnLeader[T any](
	ctx context.Context, s *AccessAdmin, req proto.Message, serveLocally func(*metadata.Access) *T,
) (*T, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	if resp, ok := queryMetadataLeader[T](ctx, s.routeFinder, req); ok {
		return resp, nil
	}
	return serveLocally(s.backend.Table().Meta.Access()), nil
}

// ChangeRules adds and removes ACLs in one atomic change.
func (s *AccessAdmin) ChangeRules(
	ctx context.Context, req *multiraftv1.ChangeRulesRequest,
) (_ *multiraftv1.ChangeRulesResponse, err error) {
	req = proto.CloneOf(req)
	if len(req.GetAdd()) > 0 {
		req.Add, err = normalizeNewACLs(s.backend, req.GetAdd())
		if err != nil {
			return nil, err
		}
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.ChangeRulesResponse, error) {
			add, err := parseACLs(req.GetAdd())
			if err != nil {
				return nil, err
			}
			if len(add)+len(req.GetRemove()) == 0 {
				return nil, reason.InvalidField("add", "the request has no ACLs to add or remove")
			}

			var change *metav1.ChangeAccess
			var remove []*metav1.Rule
			before, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (_ *metav1.ChangeAccess, err error) {
				remove, err = findACLsToRemove(a, req.GetRemove())
				change = buildACLChange(a, add, remove)
				return change, err
			})
			if err != nil {
				return nil, err
			}

			resp := &multiraftv1.ChangeRulesResponse{
				Added:   uint32(len(change.GetRules()) - countExistingACLs(before, change.GetRules())),
				Removed: uint32(len(remove)),
			}
			resp.Revision = before.Revision() + 1
			for _, r := range remove {
				resp.RemovedRules = append(resp.RemovedRules, toAPIAccessRule(metadata.RuleFromProto(r)))
			}
			return resp, nil
		})
}

// normalizeNewACLs validates the ACLs that a request adds, and converts their hosts to canonical
// form. It rejects an ACL that could never match a client, unless the ACL's Verbatim field is set.
//
// Call it before forwarding the request. The metadata leader may run an older build that lacks this
// check.
func normalizeNewACLs(backend Backend, list []*multiraftv1.AccessRule) (all []*multiraftv1.AccessRule, err error) {
	known, _ := backend.Table().Meta.KnownByAll()
	for _, wanted := range list {
		parsed, err := parseACL(wanted)
		if err != nil {
			return nil, err
		}

		rule := metadata.RuleFromProto(parsed)
		if !wanted.GetVerbatim() || wanted.GetHostIsRange() {
			rule, err = metadata.NormalizeNewRule(rule)
			if err != nil {
				return nil, ClassifyError(err, nil)
			}
		}

		switch {
		case rule.Kind == acl.TransactionalID && !known.Has(raftcore.FeatureTransactions):
			return nil, errNeedsUpgrade(backend, featureNameTransactionalIDACLs, raftcore.FeatureTransactions)
		case rule.HostRange.IsSet() && !known.Has(raftcore.FeatureACLHostRanges):
			return nil, errNeedsUpgrade(backend, featureNameACLHostRanges, raftcore.FeatureACLHostRanges)
		// Older builds stored ACLs with CIDR ranges, but such ACLs had no effect. Restoring one
		// from a backup would now grant access by accident. An older mrctl does not set
		// host_is_range when it restores, so require that flag.
		case rule.HostRange.IsSet() && !rule.Deny && !wanted.GetHostIsRange():
			return nil, reason.InvalidField("host_is_range",
				"cannot add an allow ACL for the CIDR range %s: the request must set host_is_range; "+
					"if you use mrctl or the Go client, upgrade it", rule.Host)
		// In older builds, an ACL with a non-canonical address had no effect. Reject such an allow
		// ACL, so that restoring it from a backup grants no access by accident. Current clients
		// send the canonical form.
		case !rule.HostRange.IsSet() && !rule.Deny && rule.Host != parsed.GetHost():
			return nil, reason.InvalidField("host",
				"cannot add an allow ACL for the host %.80q: write the address in its canonical form, %s",
				parsed.GetHost(), rule.Host)
		}

		all = append(all, toAPIAccessRule(rule))
	}
	return all, nil
}

// findACLsToRemove returns the distinct stored ACLs that the entries of a removal request select.
func findACLsToRemove(a *metadata.Access, list []*multiraftv1.AccessRule) (found []*metav1.Rule, err error) {
	seen := map[acl.Rule]bool{}
	for _, wanted := range list {
		parsed, err := parseACL(wanted)
		if err != nil {
			return nil, err
		}

		for _, rule := range a.RulesToRemove(metadata.RuleFromProto(parsed), wanted.GetVerbatim()) {
			if !seen[rule] {
				seen[rule] = true
				found = append(found, metadata.RuleToProto(rule))
			}
		}
	}
	return found, nil
}

// buildACLChange returns the command that adds and removes ACLs.
//
// An ACL for a CIDR range can exist in two forms: a working one, and an inactive one from an older
// build that matches no client. Both look the same in listings. If both would exist, the command
// keeps only the working one.
func buildACLChange(a *metadata.Access, add, remove []*metav1.Rule) *metav1.ChangeAccess {
	c := &metav1.ChangeAccess{Lifted: slices.Clone(remove)}
	seen := map[acl.Rule]bool{}
	for _, r := range add {
		rule := metadata.RuleFromProto(r)
		active, inactive := rule, rule
		active.HostRange, inactive.HostRange = acl.ParseStoredHostRange(rule.Host), acl.HostRange{}
		if seen[rule] || rule != active && a.Rules().Has(active) {
			continue
		}

		seen[rule] = true
		c.Rules = append(c.Rules, r)
		if rule != inactive && a.Rules().Has(inactive) {
			c.Lifted = append(c.Lifted, metadata.RuleToProto(inactive))
		}
	}
	return c
}

// countExistingACLs returns how many of the given ACLs exist in a.
func countExistingACLs(a *metadata.Access, rules []*metav1.Rule) (n int) {
	for _, r := range rules {
		if a.Rules().Has(metadata.RuleFromProto(r)) {
			n++
		}
	}
	return n
}

// ListRules lists ACLs. It uses the local metadata if the metadata leader is unreachable.
func (s *AccessAdmin) ListRules(
	ctx context.Context, req *multiraftv1.ListRulesRequest,
) (*multiraftv1.ListRulesResponse, error) {
	return runAccessQueryOnLeader(ctx, s, req, func(a *metadata.Access) *multiraftv1.ListRulesResponse {
		list := a.Rules().List()
		if req.GetPrincipal() != "" {
			list = a.Rules().Of(req.GetPrincipal())
		}

		resp := &multiraftv1.ListRulesResponse{}
		for _, r := range list {
			resp.Rules = append(resp.Rules, toAPIAccessRule(r))
		}
		return resp
	})
}

// ExplainAccess reports whether an operation is allowed, and which ACL allows or denies it. It
// evaluates this node's copy of the ACLs, which is the copy that this node enforces.
func (s *AccessAdmin) ExplainAccess(
	_ context.Context, req *multiraftv1.ExplainAccessRequest,
) (*multiraftv1.ExplainAccessResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	rule, err := parseACL(&multiraftv1.AccessRule{
		Principal: req.GetPrincipal(),
		Operation: req.GetOperation(),
		Kind:      req.GetKind(),
		Name:      req.GetName(),
	})
	if err != nil {
		return nil, err
	}

	r := metadata.RuleFromProto(rule)
	user, named := metadata.UserOf(r.Principal)
	if !named {
		return nil, reason.InvalidField("principal",
			"cannot check permissions for the wildcard principal %s; specify a single user", r.Principal)
	}

	host := req.GetHost()
	if host != "" && host != acl.AnyHost {
		host, err = acl.ParseClientAddress(host)
		if err != nil {
			return nil, reason.InvalidField("host", "cannot check permissions: %v", err)
		}
	}

	if r.Principal == acl.AnonymousPrincipal && s.cfg.AccessGate.RequiresAuthentication() {
		return &multiraftv1.ExplainAccessResponse{Authorization: true, AuthenticationRequired: true}, nil
	}

	d, admin := s.cfg.AccessGate.Explain(access.Caller{User: user, Host: host}, r.Operation, r.Resource)
	resp := &multiraftv1.ExplainAccessResponse{Allowed: d.Allowed, Admin: admin, Authorization: s.cfg.AccessGate.On()}
	if d.By != nil {
		resp.Rule = toAPIAccessRule(*d.By)
	}
	return resp, nil
}

// SetAuthorization enables or disables ACL enforcement, or sets whether clients must authenticate.
func (s *AccessAdmin) SetAuthorization(
	ctx context.Context, req *multiraftv1.SetAuthorizationRequest,
) (*multiraftv1.SetAuthorizationResponse, error) {
	if req != nil && req.AuthenticationRequired != nil {
		return s.setAuthenticationRequired(ctx, req)
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.SetAuthorizationResponse, error) {
			if req.First != nil {
				return &multiraftv1.SetAuthorizationResponse{}, s.bootstrapAuthorization(ctx, h, req.GetFirst())
			}

			on := req.GetOn()
			if on {
				if err := s.checkCanEnableAuthorization(ctx); err != nil {
					return nil, err
				}
			}

			_, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (*metav1.ChangeAccess, error) {
				if !on && a.AuthenticationRequired() {
					return nil, reason.Errorf(reason.NotAllowed,
						"cannot disable authorization: the cluster requires authentication, "+
							"which depends on authorization. First run: mrctl cluster authentication optional")
				}
				return &metav1.ChangeAccess{Authorization: &on}, nil
			})
			return &multiraftv1.SetAuthorizationResponse{}, err
		})
}

// setAuthenticationRequired sets whether the cluster rejects unauthenticated clients.
func (s *AccessAdmin) setAuthenticationRequired(
	ctx context.Context, req *multiraftv1.SetAuthorizationRequest,
) (*multiraftv1.SetAuthorizationResponse, error) {
	const feature = raftcore.FeatureRequiredAuthentication
	// Every node must support required authentication. A metadata leader on an older build would
	// ignore the AuthenticationRequired field, and would read the request as one to turn
	// authorization on or off.
	if known, _ := s.backend.Table().Meta.KnownByAll(); !known.Has(feature) {
		return nil, errNeedsUpgrade(s.backend, featureNameRequiredAuthentication, feature)
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.SetAuthorizationResponse, error) {
			if !s.backend.Version().Has(feature) {
				return nil, errNeedsUpgrade(s.backend, featureNameRequiredAuthentication, feature)
			}

			_, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (_ *metav1.ChangeAccess, err error) {
				if req.GetAuthenticationRequired() {
					err = s.checkCanRequireAuthentication(ctx, a)
				}
				return &metav1.ChangeAccess{AuthenticationRequired: req.AuthenticationRequired}, err
			})
			return &multiraftv1.SetAuthorizationResponse{}, err
		})
}

// checkCanRequireAuthentication returns an error if requiring authentication would have no effect,
// or would lock out the caller or a running node. A node that is down does not block the change.
func (s *AccessAdmin) checkCanRequireAuthentication(ctx context.Context, a *metadata.Access) error {
	if !a.Authorization() {
		return reason.Errorf(reason.NotAllowed, "cannot require authentication: "+
			"nodes check credentials only while authorization is enabled. First run: mrctl cluster authorization on")
	}
	if caller, external := access.CallerFromContext(ctx); external && caller.IsAnonymous() {
		return reason.Errorf(reason.NotAllowed, "cannot require authentication: you have not authenticated, "+
			"so you would lock yourself out. Log in as an administrator with mrctl --user or --tls-cert")
	}

	if _, running := s.nodesWithoutVerifiedCert(ctx); len(running) > 0 {
		return reason.Errorf(reason.NodeUnverified,
			"cannot require authentication: nodes %v cannot authenticate to the other nodes. "+
				"Start every node with --client-tls-ca and a certificate that contains its node ID. "+
				"To issue a certificate, run: mrctl cert node DIR ID HOST", running)
	}

	return nil
}

// bootstrapAuthorization enables authorization on a new cluster and creates the first user, if one
// is given. Each of the cluster's initial nodes may request this; only the first request has an
// effect.
func (s *AccessAdmin) bootstrapAuthorization(
	ctx context.Context, h *dispatch.Hosted, firstUser *multiraftv1.CreateUserRequest,
) error {
	if !s.backend.Version().Has(raftcore.FeatureAccessControl) {
		return errNeedsUpgrade(s.backend, featureNameAccessControl, raftcore.FeatureAccessControl)
	}

	c := &metav1.ChangeAccess{Revision: new(uint64), Authorization: new(bool)}
	*c.Authorization = true
	if firstUser.GetName() != "" {
		c.Users = []*metav1.User{{Name: firstUser.GetName(), Credentials: toMetadataCredentials(firstUser.GetKeys())}}
	}

	before := s.backend.Table().Meta.Access()
	_, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
	if errors.Is(err, metadata.ErrUsersOrACLsChanged) {
		audit.SetChangedNothing(ctx, true)
		return nil
	}
	if err == nil {
		audit.SetAccessChange(ctx, before, c)
	}
	return err
}

// checkCanEnableAuthorization returns an error if enabling authorization would lock out the caller
// or one of the cluster's own nodes.
func (s *AccessAdmin) checkCanEnableAuthorization(ctx context.Context) error {
	if unverified, _ := s.nodesWithoutVerifiedCert(ctx); len(unverified) > 0 {
		return reason.Errorf(reason.NodeUnverified,
			"cannot enable authorization: nodes %v are unreachable or cannot authenticate to the other nodes. "+
				"Start every node with --client-tls-ca and a certificate that contains its node ID. "+
				"To issue a certificate, run: mrctl cert node DIR ID HOST", unverified)
	}

	caller, external := access.CallerFromContext(ctx)
	if !external || caller.Node != 0 {
		return nil
	}

	if d, _ := s.cfg.AccessGate.Explain(caller, acl.Alter, acl.ClusterResource); !d.Allowed {
		return reason.Errorf(reason.NotAllowed, "cannot enable authorization: "+
			"you (%s) would lose the permission to disable it again. "+
			"Log in as an administrator with mrctl --user or --tls-cert. An administrator has the alter permission "+
			"on the cluster or is listed in --admins on every node", caller.Principal())
	}

	return nil
}

// nodesWithoutVerifiedCert returns the nodes that are not known to have a TLS certificate with
// their node ID. With authorization enabled, the other nodes would treat them as ordinary clients.
// A single-node cluster needs no such certificate.
//
// all lists every such node. running lists only those that responded to a status request.
func (s *AccessAdmin) nodesWithoutVerifiedCert(ctx context.Context) (all, running []raftcore.NodeID) {
	nodes := s.backend.Table().Meta.Nodes()
	if len(nodes) == 1 {
		return nil, nil
	}

	ids := make([]raftcore.NodeID, len(nodes))
	for i, n := range nodes {
		ids[i] = raftcore.NodeID(n.GetNodeId())
	}

	responses := s.statusCollector.queryStatusWithRelay(ctx, ids, &multiraftv1.NodeStatusRequest{
		GroupIds: []uint64{uint64(raftcore.MetadataGroup)},
	})
	all = slices.DeleteFunc(ids, func(n raftcore.NodeID) bool { return responses[n].GetProven() })
	return all, slices.DeleteFunc(slices.Clone(all), func(n raftcore.NodeID) bool { return responses[n] == nil })
}

// authorizeTopic checks whether the caller in ctx may perform op on a topic. A topic that the
// caller may not describe is reported as unknown, which hides its existence.
func authorizeTopic(ctx context.Context, s *sharedDeps, op acl.Operation, topicID uint64) error {
	if !s.cfg.AccessGate.On() {
		return nil
	}

	table := s.backend.Table()
	t, ok := table.Meta.Known(topicID)
	if !ok {
		// The topic does not exist. The calling code reports that when it looks up the topic.
		return nil
	}

	on := acl.Resource{Kind: acl.Topic, Name: t.GetName()}
	err := s.cfg.AccessGate.May(ctx, op, on)
	if err != nil && access.IsDeniedByACL(err) && !s.cfg.AccessGate.Sees(ctx, on) {
		return errUnknownTopicID(table, topicID)
	}
	return err
}

// AuthorizeTopic checks whether the caller in ctx may perform op on a topic. A topic that the
// caller may not describe is reported as unknown.
func (s *AccessAdmin) AuthorizeTopic(ctx context.Context, op acl.Operation, topicID uint64) error {
	return authorizeTopic(ctx, s.sharedDeps, op, topicID)
}
