package access

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Config configures a Gate.
type Config struct {
	// Meta returns this node's copy of the cluster metadata.
	Meta func() *metadata.State
	// Admins lists the principals that need no ACL, in the form User:NAME.
	Admins []string
	// Insists enables authorization even if the metadata does not. It is set when the cluster is
	// being bootstrapped with authorization, or when authorization must never be off.
	Insists bool
	// Informed reports whether the node recently confirmed that its metadata is current. If it is
	// nil, the metadata always counts as current.
	Informed func() bool
	// CaughtUp reports whether the node's metadata has been current at least once since it started.
	// If it is nil, that counts as true.
	//
	// Authorization may have been enabled while the node was down. Until it has caught up, the node
	// therefore enforces ACLs if its metadata is empty or has any users.
	CaughtUp func() bool
	// Noted, if not nil, receives audit events for denials and administrative operations. It must
	// not block.
	Noted func(Event)
}

// Gate authorizes requests. The zero value allows everything.
type Gate struct{ cfg Config }

// NewGate returns a Gate that uses cfg.
func NewGate(cfg Config) *Gate { return &Gate{cfg} }

// On reports whether authorization is enabled. If it is not, every request is allowed.
func (g *Gate) On() bool {
	if g == nil || g.cfg.Meta == nil {
		return false
	}
	// Call CaughtUp before Meta, so that a true result is never paired with older metadata.
	caughtUp := g.cfg.CaughtUp == nil || g.cfg.CaughtUp()
	meta := g.cfg.Meta()
	return g.cfg.Insists || meta.Access().Authorization() || !caughtUp && (len(meta.Access().Users()) > 0 || len(meta.Nodes()) == 0)
}

// May returns nil if the caller in ctx may perform op on at least one of the given resources.
// Otherwise it returns a *DeniedError for the first resource. The node itself is always authorized.
func (g *Gate) May(ctx context.Context, op acl.Operation, on acl.Resource, or ...acl.Resource) error {
	return g.authorize(ctx, op, on, func(r *acl.Rules, who acl.Caller) acl.Decision {
		for _, other := range or {
			if d := r.Decide(who, op, other); d.Allowed {
				return d
			}
		}
		return r.Decide(who, op, on)
	})
}

// MayAll is like May, but requires permission for all resources of a kind, including future ones.
func (g *Gate) MayAll(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.authorize(ctx, op, acl.Resource{Kind: kind, Name: acl.AnyName}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		return r.Everywhere(who, op, kind)
	})
}

// MaySome is like May, but requires permission for at least one resource of a kind.
func (g *Gate) MaySome(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.authorize(ctx, op, acl.Resource{Kind: kind}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		return r.Somewhere(who, op, kind)
	})
}

// Allows is like May, but records no audit event. Use it to filter lists, where omitting an item is
// not a denial.
func (g *Gate) Allows(ctx context.Context, op acl.Operation, on acl.Resource) bool {
	who, hasCaller := CallerFromContext(ctx)
	return !g.On() || !hasCaller || g.decide(who, op, on, func(r *acl.Rules, as acl.Caller) acl.Decision { return r.Decide(as, op, on) }) == nil
}

// Sees reports whether the caller may know that the resource exists.
func (g *Gate) Sees(ctx context.Context, on acl.Resource) bool {
	return g.Allows(ctx, acl.Describe, on)
}

// aclCheck evaluates the ACLs for one caller.
type aclCheck func(*acl.Rules, acl.Caller) acl.Decision

func (g *Gate) authorize(ctx context.Context, op acl.Operation, on acl.Resource, decide aclCheck) error {
	who, hasCaller := CallerFromContext(ctx)
	if !g.On() || !hasCaller {
		return nil
	}
	d := g.decide(who, op, on, decide)
	if d == nil {
		if isAdministrative(op) && who.Node == 0 && !who.PassedOn {
			g.Note(Event{Who: who, Act: op.String() + " " + on.String(), Decision: Allowed})
		}
		return nil
	}
	g.Note(Event{Who: who, Act: op.String() + " " + on.String(), Decision: Refused, Why: d})
	return d
}

func (g *Gate) decide(who Caller, op acl.Operation, on acl.Resource, decide aclCheck) *DeniedError {
	if who.Node != 0 {
		return nil
	}
	// Call Informed before Meta, so that a true result is never paired with older metadata.
	informed := g.cfg.Informed == nil || g.cfg.Informed()
	access := g.cfg.Meta().Access()
	if who.Login != nil && !access.StillHolds(who.Login) {
		return &DeniedError{Principal: who.Principal(), Operation: op, Resource: on, LoginInvalidated: true}
	}
	if g.IsAdmin(who) {
		return nil
	}
	if !informed {
		return &DeniedError{Principal: who.Principal(), Operation: op, Resource: on, ACLsMayBeStale: true}
	}
	d := decide(access.Rules(), who.aclCaller())
	if d.Allowed {
		return nil
	}
	return &DeniedError{Principal: who.Principal(), Operation: op, Resource: on, DenyingACL: d.By}
}

// IsAdmin reports whether the caller is an admin, and so needs no ACL.
func (g *Gate) IsAdmin(who Caller) bool {
	return who.User != "" && slices.Contains(g.cfg.Admins, who.Principal())
}

// Explain evaluates a request without performing or auditing it. It returns the decision, and
// whether the caller is allowed because it is an admin.
func (g *Gate) Explain(who Caller, op acl.Operation, on acl.Resource) (d acl.Decision, admin bool) {
	if g.IsAdmin(who) {
		return acl.Decision{Allowed: true}, true
	}
	return g.cfg.Meta().Access().Rules().Decide(who.aclCaller(), op, on), false
}
