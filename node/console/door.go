package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// visitor is who looks at a page.
type visitor struct {
	ctx  context.Context // says so to the services
	who  access.Caller
	gate *access.Gate
	// all says that it may see everything that names topics and groups.
	all bool
	// inside says that it may see records and change things, as far as rules allow where they are asked.
	inside bool
}

func (v *visitor) seesTopic(name string) bool {
	return v.all || v.gate.Sees(v.ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (v *visitor) seesGroup(name string) bool {
	return v.all || v.gate.Sees(v.ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// errOutside is for who may look, and no more.
var errOutside = errors.New("while authorization is disabled, only a browser on the node's own host can view records or make changes in the web console")

var errNobody = errors.New("authentication required: log in with the name and password of a cluster user")

// visit finds out who sends a request. With rules, browsers are to ask for a name and a password.
func (c *Console) visit(r *http.Request) (*visitor, error) {
	who, err := c.cfg.Who(r)
	v := &visitor{who: who, gate: c.cfg.Gate}
	v.ctx = access.With(r.Context(), who)
	if !c.cfg.Gate.On() { // a wrong password does no harm: it may be that of a cluster which is about to have users
		v.all, v.inside = true, c.cfg.Near(r, who) == nil
		return v, nil
	}
	if err == nil && who.User == "" && who.Node == 0 {
		err = errNobody
	}
	v.all, v.inside = err == nil && c.cfg.Services.MayOverview(v.ctx) == nil, true
	return v, err
}

// guarded refuses what another site's page sends in the name of its reader, and has browsers load nothing from elsewhere.
func guarded(next http.Handler) http.Handler {
	next = http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}
