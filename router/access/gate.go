package access

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Config says what a Gate goes by.
type Config struct {
	// Meta returns the metadata as this node knows them.
	Meta func() *metadata.State
	// Admins are principals that need no rule: User:NAME.
	Admins []string
	// Insists has rules asked even before the metadata say so: the cluster is being founded with them, or they must not be off.
	Insists bool
	// Informed says whether the node had the latest metadata not long ago. nil = always.
	Informed func() bool
	// CaughtUp says whether the node has had the latest metadata once since it started. nil = it has. Before that, a node that knows users,
	// or nothing at all, asks rules: that they are not asked may be what was true before it stopped.
	CaughtUp func() bool
	// Noted hears of refusals, and of what is done to the cluster rather than with its records. It must not wait. nil = nobody does.
	Noted func(Event)
}

// Gate decides who may do what. The zero value lets everybody do everything.
type Gate struct{ cfg Config }

// NewGate returns a gate.
func NewGate(cfg Config) *Gate { return &Gate{cfg} }

// On says whether rules are asked. Where they are not, everybody may do everything.
func (g *Gate) On() bool {
	if g == nil || g.cfg.Meta == nil {
		return false
	}
	caughtUp := g.cfg.CaughtUp == nil || g.cfg.CaughtUp() // before Meta is asked, which then has what it is about
	meta := g.cfg.Meta()
	return g.cfg.Insists || meta.Access().Authorization() || !caughtUp && (len(meta.Access().Users()) > 0 || len(meta.Nodes()) == 0)
}

// May returns nil when the caller in ctx may do something with a resource, else a *Denied. The node itself may everything. The right to any
// of the others does as well.
func (g *Gate) May(ctx context.Context, op acl.Operation, on acl.Resource, or ...acl.Resource) error {
	return g.ask(ctx, op, on, func(r *acl.Rules, who acl.Caller) acl.Decision {
		for _, other := range or {
			if d := r.Decide(who, op, other); d.Allowed {
				return d
			}
		}
		return r.Decide(who, op, on)
	})
}

// MayAll is May for all resources of a kind, those included that there are not yet.
func (g *Gate) MayAll(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.ask(ctx, op, acl.Resource{Kind: kind, Name: acl.Everything}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		return r.Everywhere(who, op, kind)
	})
}

// MaySome is May for any resource of a kind.
func (g *Gate) MaySome(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.ask(ctx, op, acl.Resource{Kind: kind}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		return r.Somewhere(who, op, kind)
	})
}

// Allows is May for who only asks: what is left out of a list was not refused, and nobody is told of it.
func (g *Gate) Allows(ctx context.Context, op acl.Operation, on acl.Resource) bool {
	who, outside := Of(ctx)
	return !g.On() || !outside || g.decide(who, op, on, func(r *acl.Rules, as acl.Caller) acl.Decision { return r.Decide(as, op, on) }) == nil
}

// Sees says whether the caller may know that there is something.
func (g *Gate) Sees(ctx context.Context, on acl.Resource) bool {
	return g.Allows(ctx, acl.Describe, on)
}

// judge is one of the questions that rules answer.
type judge func(*acl.Rules, acl.Caller) acl.Decision

func (g *Gate) ask(ctx context.Context, op acl.Operation, on acl.Resource, decide judge) error {
	who, outside := Of(ctx)
	if !g.On() || !outside {
		return nil
	}
	d := g.decide(who, op, on, decide)
	if d == nil {
		if administrative(op) && who.Node == 0 && !who.PassedOn {
			g.Note(Event{Who: who, Act: op.String() + " " + on.String(), Decision: Allowed})
		}
		return nil
	}
	g.Note(Event{Who: who, Act: op.String() + " " + on.String(), Decision: Refused, Why: d})
	return d
}

func (g *Gate) decide(who Caller, op acl.Operation, on acl.Resource, decide judge) *Denied {
	if who.Node != 0 {
		return nil
	}
	informed := g.cfg.Informed == nil || g.cfg.Informed() // before Meta is asked, as above
	access := g.cfg.Meta().Access()
	if who.Login != nil && !access.StillHolds(who.Login) {
		return &Denied{Who: who.Principal(), Operation: op, On: on, Ended: true}
	}
	if g.IsAdmin(who) {
		return nil
	}
	if !informed {
		return &Denied{Who: who.Principal(), Operation: op, On: on, Unsure: true}
	}
	d := decide(access.Rules(), who.asRule())
	if d.Allowed {
		return nil
	}
	return &Denied{Who: who.Principal(), Operation: op, On: on, By: d.By}
}

// IsAdmin says whether somebody needs no rule.
func (g *Gate) IsAdmin(who Caller) bool {
	return who.User != "" && slices.Contains(g.cfg.Admins, who.Principal())
}

// Explain is the decision about somebody who need not be there, and whether it comes from being an admin.
func (g *Gate) Explain(who Caller, op acl.Operation, on acl.Resource) (d acl.Decision, admin bool) {
	if g.IsAdmin(who) {
		return acl.Decision{Allowed: true}, true
	}
	return g.cfg.Meta().Access().Rules().Decide(who.asRule(), op, on), false
}
