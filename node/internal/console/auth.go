package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// visitor holds the identity and permissions of the user who requests a page.
type visitor struct {
	ctx        context.Context // carries the user's identity into service calls
	caller     access.Caller
	authorizer *access.Authorizer
	// canListAllResources is true if the visitor may see all topics and consumer groups.
	canListAllResources bool
	// hasDataAndAdminAccess is true if the visitor may read records and make changes, subject to
	// ACLs if authorization is enabled.
	hasDataAndAdminAccess bool
}

func (v *visitor) canSeeTopic(name string) bool {
	return v.canListAllResources || v.authorizer.Sees(v.ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (v *visitor) canReadTopic(name string) bool {
	return v.hasDataAndAdminAccess && v.authorizer.Allows(v.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: name})
}

func (v *visitor) canSeeConsumerGroup(name string) bool {
	return v.canListAllResources || v.authorizer.Sees(v.ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// contextForAction returns the visitor's context for a call whose denial the services log only as a
// missing permission. It adds the attempted action to that line of the audit log.
func (v *visitor) contextForAction(operation, target string) context.Context {
	return access.ContextWithDenialHandler(v.ctx, func(_ acl.Resource, e access.Event) {
		e.Operation, e.Target = operation, target
		v.authorizer.Note(e)
	})
}

// errRemoteBrowserDenied is returned to a visitor from another host while authorization is
// disabled. Such a visitor may only view the cluster's status.
var errRemoteBrowserDenied = errors.New("while authorization is disabled, only a browser on the node's own host can " +
	"view records, schemas, users and ACLs or make changes in the web console")

var errLoginRequired = errors.New("authentication required: log in with the name and password of a cluster user")

// authenticate identifies the sender of a request. With authorization enabled, it returns an error
// unless the visitor has logged in.
func (c *Console) authenticate(r *http.Request) (*visitor, error) {
	who, err := c.cfg.Who(r)
	v := &visitor{caller: who, authorizer: c.cfg.Authorizer}
	v.ctx = access.ContextWithCaller(r.Context(), who)

	// While authorization is disabled, ignore authentication errors: the browser may send a
	// password for a user that has not been created yet.
	if !c.cfg.Authorizer.On() {
		v.canListAllResources, v.hasDataAndAdminAccess = true, c.cfg.Near(r, who) == nil
		return v, nil
	}
	if err == nil && who.User == "" && who.Node == 0 {
		err = errLoginRequired
	}

	v.canListAllResources = err == nil && c.cfg.Services.MayOverview(v.ctx) == nil
	v.hasDataAndAdminAccess = true
	return v, err
}

// withCrossOriginProtection rejects cross-site request forgery, and sets headers that keep browsers
// from loading resources from other origins.
func withCrossOriginProtection(next http.Handler) http.Handler {
	next = http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; "+
			"connect-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}
