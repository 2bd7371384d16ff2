package console

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/node/internal/sessions"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// consoleClientID names the console's requests in the lists of clients.
const consoleClientID = "web-console"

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
	who, err := c.identify(r)
	if who.ClientID == "" {
		who.ClientID, who.Library = consoleClientID, "" // a browser's user agent is no client library
	}

	v := &visitor{caller: who, authorizer: c.cfg.Authorizer}
	v.ctx = access.ContextWithCaller(r.Context(), who)

	// While authorization is disabled, ignore authentication errors: the browser may send a
	// password for a user that has not been created yet.
	if !c.cfg.Authorizer.On() {
		v.canListAllResources, v.hasDataAndAdminAccess = true, c.cfg.Near(r, who) == nil
		return v, nil
	}
	if err == nil && who.IsAnonymous() {
		err = errLoginRequired
	}

	v.canListAllResources = err == nil && c.cfg.Services.MayOverview(v.ctx) == nil
	v.hasDataAndAdminAccess = true
	return v, err
}

// identify returns the user of a request. Once a browser has the console's cookie, only the cookie counts,
// even after the session has ended. A browser keeps sending a password or a certificate that it has used
// before, which would otherwise log it in again as another user.
func (c *Console) identify(r *http.Request) (access.Caller, error) {
	credentials := c.cfg.Credentials(r)
	if c.cfg.Authorizer.On() {
		caller, err := c.sessions.Resume(r, credentials.Anonymous())
		if !errors.Is(err, sessions.ErrNoCookie) && !errors.Is(err, sessions.ErrUsesCertificate) {
			return caller, err
		}
		if _, hasToken := credentials.Token(); !hasToken && errors.Is(err, sessions.ErrUsesCertificate) {
			credentials.Login = ""
		}
	}

	if credentials.Login == "" && credentials.Cert == nil {
		return credentials.Anonymous(), nil
	}
	return c.cfg.Services.Caller(credentials)
}

// isHTTPS reports whether the browser uses TLS, with this node or with a proxy before it.
func (c *Console) isHTTPS(r *http.Request) bool {
	return c.cfg.Credentials(r).Encrypted || r.Header.Get("X-Forwarded-Proto") == "https" ||
		strings.HasPrefix(r.Header.Get("Origin"), "https:") ||
		r.URL.Path == oidc.CallbackPath && c.cfg.SignOn != nil && c.cfg.SignOn.UsesHTTPS()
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
