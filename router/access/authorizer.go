package access

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Config configures an Authorizer.
type Config struct {
	// Meta returns this node's copy of the cluster metadata.
	Meta func() *metadata.State
	// Admins lists the principals that need no ACL, in the form User:NAME or Group:NAME.
	Admins []string
	// TokenGroups describes the node's settings for OAuth tokens.
	TokenGroups TokenGroups
	// TokenScopesAreGroups is set if an issuer's groups claim is an OAuth scope.
	TokenScopesAreGroups bool
	// HasToleratedIDToken reports whether a client has logged in with an ID token that the node rejects after
	// finalization. A nil function counts as false.
	HasToleratedIDToken func() bool
	// Insists forces authorization on, even if it is off in the cluster metadata. Set it while
	// bootstrapping a cluster with authorization, or if authorization must never be off.
	Insists bool
	// EnforcesUntilConfigured forces authorization on until the cluster's first access change. Unlike
	// Insists, it lets an administrator disable authorization later.
	EnforcesUntilConfigured bool
	// ExpectsAuthorization is set if the operator has not stated that the cluster is meant to be open.
	ExpectsAuthorization bool
	// Informed reports whether the node recently confirmed that its metadata is current. If it is
	// nil, the metadata always counts as current.
	Informed func() bool
	// CaughtUp reports whether the node's metadata has been current at least once since the node
	// started. A nil function counts as true.
	//
	// A node that has not caught up cannot know whether authorization was enabled while it was
	// down. To be safe, it enforces ACLs unless the cluster shows no sign of them.
	CaughtUp func() bool
	// Noted, if not nil, receives audit events for denials and administrative operations. It must
	// not block.
	Noted func(Event)
}

// Authorizer authorizes requests. The zero value allows everything.
type Authorizer struct {
	cfg               Config
	superUsers        atomic.Pointer[superUsers]
	certificateGroups atomic.Pointer[certificateGroups]
	unenforced        unenforcedDenials
}

// NewAuthorizer returns an Authorizer that uses cfg.
func NewAuthorizer(cfg Config) *Authorizer {
	g := &Authorizer{cfg: cfg}
	g.SetAdmins(cfg.Admins)
	return g
}

// On reports whether authorization is enabled. If it is not, every request is allowed.
func (g *Authorizer) On() bool {
	if g == nil || g.cfg.Meta == nil {
		return false
	}

	// Call CaughtUp before Meta. In the other order, the node could catch up between the calls, and
	// stale metadata would count as current.
	caughtUp := g.HasCaughtUp()
	meta := g.cfg.Meta()
	return g.cfg.Insists || meta.Access().Authorization() ||
		g.cfg.EnforcesUntilConfigured && meta.Access().Revision() == 0 ||
		!caughtUp && g.mayHaveBeenEnabled(meta)
}

// mayHaveBeenEnabled reports whether metadata that may be outdated could be one change away from enabled
// authorization. That change needs an administrator, which is a user, an ACL or one of Config.Admins.
func (g *Authorizer) mayHaveBeenEnabled(meta *metadata.State) bool {
	return len(meta.Nodes()) == 0 || len(meta.Access().Users()) > 0 || meta.Access().Preparing() ||
		len(g.admins().principals) > 0
}

// HasCaughtUp is false while a starting node may not know the current users and passwords.
func (g *Authorizer) HasCaughtUp() bool { return g == nil || g.cfg.CaughtUp == nil || g.cfg.CaughtUp() }

// RequiresAuthentication reports whether the cluster rejects unauthenticated clients.
func (g *Authorizer) RequiresAuthentication() bool {
	return g != nil && g.cfg.Meta != nil && g.cfg.Meta().Access().AuthenticationRequired()
}

// CheckAuthenticated returns a *DeniedError if the caller in ctx is anonymous and the cluster
// requires authentication. Every protocol calls it before it serves a request, because some
// requests need no ACL.
func (g *Authorizer) CheckAuthenticated(ctx context.Context) error {
	if !g.RequiresAuthentication() {
		return nil
	}

	caller, hasCaller := CallerFromContext(ctx)
	if !hasCaller || !caller.IsAnonymous() {
		return nil
	}

	d := &DeniedError{Principal: caller.Principal(), AuthenticationRequired: true}
	g.Note(Event{Who: caller, Act: "log in", Decision: Refused, Why: d})
	return d
}

// State is a comparable value that changes when the ACLs, their freshness or the authorization
// switch change. A cached decision for the same caller and request stays valid while the State is
// unchanged.
type State struct {
	authorizationEnabled, metadataIsCurrent bool
	revision                                uint64
	version                                 raftcore.Version
	certificate                             acl.DistinguishedName
	groups                                  *Groups
	admins                                  *superUsers
}

// State returns a value that changes whenever authorization decisions may change. A caller that
// caches a decision must call State before making that decision.
func (g *Authorizer) State() State {
	if !g.Checks() {
		return State{}
	}
	return State{
		authorizationEnabled: g.On(),
		admins:               g.admins(),
		metadataIsCurrent:    g.cfg.Informed == nil || g.cfg.Informed(),
		revision:             g.cfg.Meta().Access().Revision(),
		version:              g.cfg.Meta().Version(),
	}
}

// StateFor is like State, for a cache that is shared by all callers with the same user name.
func (g *Authorizer) StateFor(ctx context.Context) State {
	caller, _ := CallerFromContext(ctx)
	state := g.State()
	state.certificate, state.groups = caller.Certificate, caller.Groups
	return state
}

// May returns nil if the caller in ctx may perform op on the resource, or on any of the
// alternatives. Otherwise it returns a *DeniedError for the resource. The node itself is always
// authorized.
func (g *Authorizer) May(
	ctx context.Context, op acl.Operation, resource acl.Resource, alternatives ...acl.Resource,
) error {
	return g.authorize(ctx, op, g.resourceToGrant(resource), func(r *acl.Rules, caller acl.Caller) acl.Decision {
		for _, other := range alternatives {
			if d := r.Decide(caller, op, other); d.Allowed {
				return d
			}
		}
		return r.Decide(caller, op, resource)
	})
}

// MayAll is like May, but requires permission for all resources of a kind, including future ones.
func (g *Authorizer) MayAll(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.authorize(ctx, op, acl.Resource{Kind: kind, Name: acl.AnyName},
		func(r *acl.Rules, who acl.Caller) acl.Decision {
			return r.Everywhere(who, op, kind)
		})
}

// MaySome is like May, but requires permission for at least one resource of a kind.
func (g *Authorizer) MaySome(ctx context.Context, op acl.Operation, kind acl.Kind) error {
	return g.authorize(ctx, op, acl.Resource{Kind: kind}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		return r.Somewhere(who, op, kind)
	})
}

// MaySomeSubject is MaySome for subjects, which topic ACLs cover too.
func (g *Authorizer) MaySomeSubject(ctx context.Context, op acl.Operation) error {
	return g.authorize(ctx, op, acl.Resource{Kind: acl.Topic}, func(r *acl.Rules, who acl.Caller) acl.Decision {
		if d := r.Somewhere(who, op, acl.Subject); d.Allowed {
			return d
		}
		return r.Somewhere(who, op, acl.Topic)
	})
}

// Allows reports whether the caller in ctx may perform op on the resource, without writing an audit
// event. Use it to filter lists, where omitting an item is not a denial.
func (g *Authorizer) Allows(ctx context.Context, op acl.Operation, resource acl.Resource) bool {
	caller, hasCaller := CallerFromContext(ctx)
	return !g.On() || !hasCaller ||
		g.checkAccess(caller, op, resource, func(r *acl.Rules, as acl.Caller) acl.Decision {
			return r.Decide(as, op, resource)
		}) == nil
}

// AllowsSome is like Allows, for at least one resource of a kind.
func (g *Authorizer) AllowsSome(ctx context.Context, op acl.Operation, kind acl.Kind) bool {
	caller, hasCaller := CallerFromContext(ctx)
	return !g.On() || !hasCaller ||
		g.checkAccess(caller, op, acl.Resource{Kind: kind}, func(r *acl.Rules, as acl.Caller) acl.Decision {
			return r.Somewhere(as, op, kind)
		}) == nil
}

// HasPermission is Allows for a permission that spares the caller other checks. While the ACLs are being
// prepared, it follows them, so that those checks run and get reported.
func (g *Authorizer) HasPermission(ctx context.Context, op acl.Operation, resource acl.Resource) bool {
	if caller, hasCaller := CallerFromContext(ctx); hasCaller && g.Preparing() {
		d, _ := g.Explain(caller, op, resource)
		return d.Allowed
	}
	return g.Allows(ctx, op, resource)
}

// Sees reports whether the caller may know that the resource exists.
func (g *Authorizer) Sees(ctx context.Context, resource acl.Resource) bool {
	return g.Allows(ctx, acl.Describe, resource)
}

// CheckCurrent returns a *DeniedError for the resource if the caller's login is no longer valid or
// the node's ACLs may be stale. In both cases Allows returns false for every resource. A list that
// was filtered with Allows is then incomplete, and must not be sent to the client.
func (g *Authorizer) CheckCurrent(ctx context.Context, resource acl.Resource) error {
	return g.authorize(ctx, acl.Describe, resource, allowAll)
}

// IsStaleFor reports whether the caller in ctx is denied everything until the metadata leader
// confirms this node's ACLs. It writes no audit event.
func (g *Authorizer) IsStaleFor(ctx context.Context) bool {
	caller, hasCaller := CallerFromContext(ctx)
	if !g.On() || !hasCaller {
		return false
	}

	d := g.checkAccess(caller, acl.Describe, acl.ClusterResource, allowAll)
	return d != nil && d.ACLsMayBeStale
}

func allowAll(*acl.Rules, acl.Caller) acl.Decision { return acl.Decision{Allowed: true} }

// aclCheck evaluates the ACLs for one caller.
type aclCheck func(*acl.Rules, acl.Caller) acl.Decision

func (g *Authorizer) authorize(ctx context.Context, op acl.Operation, resource acl.Resource, decide aclCheck) error {
	caller, hasCaller := CallerFromContext(ctx)
	if !g.On() || !hasCaller {
		if hasCaller && g.Preparing() {
			g.noteIfDenied(caller, op, resource, decide)
		}
		return nil
	}

	d := g.checkAccess(caller, op, resource, decide)
	if d == nil {
		if isAdminOperation(op) && caller.Node == 0 && !caller.PassedOn {
			g.Note(Event{Who: caller, Act: op.String() + " " + resource.String(), Decision: Allowed})
		}
		return nil
	}

	g.auditDenial(ctx, resource, Event{
		Who:      caller,
		Act:      op.String() + " " + resource.String(),
		Decision: Refused,
		Why:      d,
	})
	return d
}

func (g *Authorizer) checkAccess(caller Caller, op acl.Operation, resource acl.Resource, decide aclCheck) *DeniedError {
	if caller.Node != 0 {
		return nil
	}

	// Call Informed before Meta. In the other order, the metadata could be confirmed between the
	// calls, and stale metadata would count as current.
	informed := g.cfg.Informed == nil || g.cfg.Informed()
	access := g.cfg.Meta().Access()
	if caller.Login != nil && !access.StillHolds(caller.Login) {
		return &DeniedError{Principal: caller.Principal(), Operation: op, Resource: resource, LoginInvalidated: true}
	}

	if caller.IsAnonymous() && access.AuthenticationRequired() {
		return &DeniedError{
			Principal:              caller.Principal(),
			Operation:              op,
			Resource:               resource,
			AuthenticationRequired: true,
		}
	}

	// The groups in the user's record may be as stale as the ACLs.
	who := g.aclCaller(caller)
	if g.isAdmin(who) && (informed || g.isAdmin(g.aclCallerWith(caller, nil))) {
		return nil
	}
	if !informed {
		return &DeniedError{Principal: caller.Principal(), Operation: op, Resource: resource, ACLsMayBeStale: true}
	}

	// Call On again. A starting node may have just learned that authorization is off.
	if d := denialOf(decide(access.Rules(), who), caller, op, resource); d != nil && g.On() {
		return d
	}
	return nil
}

// denialOf returns nil if d allows the request.
func denialOf(d acl.Decision, caller Caller, op acl.Operation, resource acl.Resource) *DeniedError {
	if d.Allowed {
		return nil
	}
	return &DeniedError{
		Principal: caller.Principal(), Operation: op, Resource: resource, DenyingACL: d.By, groups: caller.Groups,
	}
}

// Explain returns the authorization decision for a request, without performing the request or
// writing an audit event. admin is true if the caller is allowed because it is an admin.
func (g *Authorizer) Explain(caller Caller, op acl.Operation, resource acl.Resource) (d acl.Decision, admin bool) {
	if g.IsAdmin(caller) {
		return acl.Decision{Allowed: true}, true
	}
	return g.cfg.Meta().Access().Rules().Decide(g.aclCaller(caller), op, resource), false
}

// ExposesTopic reports whether some user could read the records of a topic only through a copy.
func (g *Authorizer) ExposesTopic(topic, copyTopic string) bool {
	if !g.On() {
		return false
	}

	source, exempt := acl.Resource{Kind: acl.Topic, Name: topic}, g.admins().principals
	if d, _ := g.Explain(Caller{}, acl.Read, source); d.Allowed && !g.isStrict() || g.RequiresAuthentication() {
		exempt = append(slices.Clone(exempt), acl.AnonymousPrincipal)
	}
	return g.cfg.Meta().Access().Rules().MayOnlyRead(acl.Resource{Kind: acl.Topic, Name: copyTopic}, source, exempt)
}
