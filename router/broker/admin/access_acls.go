package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// ChangeRules adds and removes ACLs in one atomic change.
func (s *AccessAdmin) ChangeRules(
	ctx context.Context, req *multiraftv1.ChangeRulesRequest,
) (_ *multiraftv1.ChangeRulesResponse, err error) {
	req = proto.CloneOf(req)
	if len(req.GetAdd()) > 0 {
		req.Add, err = normalizeNewACLs(req.GetAdd())
		if err != nil {
			return nil, err
		}
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ChangeRulesResponse, error) {
			add, err := parseACLs(req.GetAdd())
			if err != nil {
				return nil, err
			}
			if len(add)+len(req.GetRemove()) == 0 {
				return nil, reason.InvalidField("add", "the request has no ACLs to add or remove")
			}

			if req.GetValidateOnly() {
				audit.SetChangedNothing(ctx, true)
				return &multiraftv1.ChangeRulesResponse{}, s.checkNewACLs(s.deps.Backend.Table().Meta.Access(), add)
			}

			var change *metav1.ChangeAccess
			var remove []*metav1.Rule
			before, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (_ *metav1.ChangeAccess, err error) {
				remove, err = findACLsToRemove(a, req.GetRemove())
				change = buildACLChange(a, add, remove)
				return change, cmp.Or(err, s.checkNewACLs(a, add))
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
func normalizeNewACLs(list []*multiraftv1.AccessRule) (all []*multiraftv1.AccessRule, err error) {
	for _, wanted := range list {
		parsed, err := parseACL(wanted)
		if err != nil {
			return nil, err
		}

		rule := metadata.RuleFromProto(parsed)
		if !wanted.GetVerbatim() {
			rule, err = metadata.NormalizeNewRule(rule)
		} else if wanted.GetHostIsRange() {
			rule, err = metadata.NormalizeHost(rule)
		}
		if err != nil {
			return nil, request.ClassifyError(err, nil)
		}

		switch {
		// Old backups can hold ACLs with CIDR ranges that had no effect. Restoring one must not grant
		// access by accident, so require the flag that only a working range has.
		case rule.HostRange.IsSet() && !rule.Deny && !wanted.GetHostIsRange():
			return nil, reason.InvalidField("host_is_range",
				"cannot add an allow ACL for the CIDR range %s: the request must set host_is_range", rule.Host)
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
		if req.KnownRevision != nil && req.GetKnownRevision() == a.Revision() {
			return &multiraftv1.ListRulesResponse{Unchanged: true}
		}

		list := a.Rules().Of(req.GetPrincipal())
		if req.GetPrincipal() == "" {
			list = a.Rules().List()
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
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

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
	if r.Principal == acl.AnyPrincipal {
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

	if r.Principal == acl.AnonymousPrincipal && s.deps.Config.Authorizer.RequiresAuthentication() {
		return &multiraftv1.ExplainAccessResponse{Authorization: true, AuthenticationRequired: true}, nil
	}

	caller := access.CallerWithPrincipal(r.Principal, req.GetMemberOf()...)
	caller.Host = host
	d, admin := s.deps.Config.Authorizer.Explain(caller, r.Operation, r.Resource)
	resp := &multiraftv1.ExplainAccessResponse{
		Allowed:       d.Allowed,
		Admin:         admin,
		Authorization: s.deps.Config.Authorizer.On(),
	}
	if d.By != nil {
		resp.Rule = toAPIAccessRule(*d.By)
	}
	return resp, nil
}

// parseACLs validates ACLs from an API request, and converts them to the type that the cluster
// metadata stores.
func parseACLs(list []*multiraftv1.AccessRule) (all []*metav1.Rule, err error) {
	for _, r := range list {
		rule, err := parseACL(r)
		if err != nil {
			return nil, err
		}
		all = append(all, rule)
	}
	return all, nil
}

func parseACL(r *multiraftv1.AccessRule) (*metav1.Rule, error) {
	kind, ok := acl.ParseResourceType(r.GetKind())
	if !ok {
		return nil, reason.InvalidField("kind",
			"unknown resource type %.40q; must be topic, group, transactional-id or cluster", r.GetKind())
	}

	operation, ok := acl.ParseOperation(r.GetOperation())
	if !ok || !slices.Contains(kind.Operations(), operation) {
		return nil, reason.InvalidField("operation",
			"%.40q is not a valid ACL operation for resource type %v; must be one of: %s",
			r.GetOperation(), kind, strings.Trim(fmt.Sprint(kind.Operations()), "[]"))
	}

	rule := acl.Rule{Principal: r.GetPrincipal(), Host: r.GetHost(), Operation: operation, Deny: r.GetDeny(),
		Pattern: acl.Pattern{Resource: acl.Resource{Kind: kind, Name: r.GetName()}, Prefixed: r.GetPrefixed()}}
	if kind == acl.Cluster {
		rule.Pattern = acl.Pattern{Resource: acl.ClusterResource}
	}
	if rule.Host == "" {
		rule.Host = acl.AnyHost
	}

	made := metadata.RuleToProto(rule)
	made.HostIsRange = r.GetHostIsRange()
	if err := metadata.ValidateRule(made); err != nil {
		return nil, request.ClassifyError(err, nil)
	}
	return made, nil
}

func toAPIAccessRule(r acl.Rule) *multiraftv1.AccessRule {
	p := &multiraftv1.AccessRule{
		Principal: r.Principal,
		Operation: r.Operation.String(),
		Kind:      r.Kind.String(),
		Name:      r.Name,
		Prefixed:  r.Prefixed,
		Deny:      r.Deny,
		Host:      r.Host,
	}

	p.HostIsRange = r.HostRange.IsSet()
	p.NeverMatches = metadata.ReasonACLNeverMatches(r)
	p.Verbatim = p.GetNeverMatches() != ""
	if r.Host == acl.AnyHost {
		p.Host = ""
	}
	if r.Kind == acl.Cluster {
		p.Name = ""
	}
	return p
}
