package console

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/grpcapi"
)

// passwordLoginPath has no directory, so that a browser then sends the password to every page.
const passwordLoginPath = "/password-login"

// loginPage is the template data of the page that offers both kinds of login.
type loginPage struct {
	Message                string
	SignInURL, PasswordURL string
	// Fields and SubmitURL repeat a form that was submitted after the session had expired.
	Fields    []formField
	SubmitURL string
	// HasNoPermission is set for a user who has just signed in with ReceivedGroups.
	HasNoPermission bool
	ReceivedGroups  []string
}

func (c *Console) newLoginPage(message, returnPath string) *loginPage {
	return &loginPage{
		Message:     message,
		SignInURL:   c.cfg.SignOn.ConsoleURL() + pageURL("/sign-in", "next", returnPath),
		PasswordURL: pageURL(passwordLoginPath, "next", returnPath),
	}
}

func (p *loginPage) toPage(status int) *pageToRender {
	return &pageToRender{templateName: "login", title: "Log in", templateData: p, httpStatus: status, isLogin: true}
}

// loginPageFor returns the page for a request that has failed to authenticate, and sets its headers.
func (c *Console) loginPageFor(w http.ResponseWriter, r *http.Request, err error) *pageToRender {
	credentials := grpcapi.Shown{Login: r.Header.Get("Authorization")}
	w.Header().Set("WWW-Authenticate", credentials.Challenge())
	if c.cfg.SignOn == nil {
		return &pageToRender{
			templateName: "error",
			title:        "Log in",
			templateData: errorPage{Message: errorMessage(err)},
			httpStatus:   http.StatusUnauthorized,
			isLogin:      true,
		}
	}

	page := c.newLoginPage(errorMessage(err), r.URL.RequestURI())
	hasExpired := errors.Is(err, oidc.ErrExpired)
	if hasExpired || credentials.Login == "" && r.URL.Path != passwordLoginPath {
		// A Basic challenge would cover the page with the browser's password prompt.
		w.Header().Set("WWW-Authenticate", `Bearer realm="multiraftd"`)
		page.Message = ""
	}

	switch {
	case r.URL.Path == passwordLoginPath:
		page = c.newLoginPage(page.Message, r.URL.Query().Get("next"))
	case r.Method == http.MethodPost:
		page = c.newLoginPage(page.Message, "/")
		page.keepForm(w, r)
	case hasExpired:
		// The content security policy would block a redirect that follows a search form.
		w.Header().Set("Refresh", "0; url="+page.SignInURL)
		page.Message = err.Error()
	}
	return page.toPage(http.StatusUnauthorized)
}

// keepForm lets the user submit a form again after signing in. Passwords must be typed again.
func (p *loginPage) keepForm(w http.ResponseWriter, r *http.Request) {
	if err := parseSubmittedForm(w, r); err != nil {
		p.Message = errorMessage(err)
		return
	}

	p.SubmitURL = r.URL.RequestURI()
	for _, name := range slices.Sorted(maps.Keys(r.PostForm)) {
		for _, value := range r.PostForm[name] {
			field := formField{Name: name, Value: value, Type: "hidden"}
			if strings.HasPrefix(name, "password") && value != "" {
				field = formField{Name: name, Label: capitalize(strings.ReplaceAll(name, "_", " ")), Type: "password"}
			}
			p.Fields = append(p.Fields, field)
		}
	}
}

func (c *Console) serveSignIn(w http.ResponseWriter, r *http.Request) {
	next := r.URL.Query().Get("next")
	if err := c.cfg.SignOn.Begin(w, r, next); err != nil {
		c.render(w, r, &visitor{}, c.newLoginPage(err.Error(), next).toPage(http.StatusServiceUnavailable))
	}
}

// serveSignInCallback never starts another sign-in, so that a wrong setting cannot cause a loop.
func (c *Console) serveSignInCallback(w http.ResponseWriter, r *http.Request) {
	identity, next, err := c.cfg.SignOn.Finish(w, r)
	caller, _ := c.cfg.Who(r) // for its host; the request's own credentials do not matter
	if err != nil {
		c.cfg.Authorizer.Note(access.Event{Who: caller.WithoutCredentials(), Act: "log in", Decision: access.Refused,
			Why: err})
		c.render(w, r, &visitor{}, c.newLoginPage(err.Error(), next).toPage(http.StatusForbidden))
		return
	}

	caller = identity.Apply(caller)
	if c.cfg.Authorizer.On() && !c.cfg.Authorizer.HasAnyPermission(caller) {
		page := c.newLoginPage("no ACL allows anything for "+caller.Principal()+" or its groups"+caller.Groups.Hint(),
			next)
		page.HasNoPermission, page.ReceivedGroups = true, caller.Groups.Names()
		c.render(w, r, &visitor{caller: caller}, page.toPage(http.StatusForbidden))
		return
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
}

func (c *Console) serveSignOut(w http.ResponseWriter, r *http.Request) {
	c.cfg.SignOn.End(w)
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// servePasswordLogin makes the browser prompt for a password, and ends any session.
func (c *Console) servePasswordLogin(w http.ResponseWriter, r *http.Request) {
	c.cfg.SignOn.End(w)
	r.Header.Del("Cookie")
	c.pageHandler(func(w http.ResponseWriter, r *http.Request, _ *visitor) (*pageToRender, error) {
		http.Redirect(w, r, oidc.LocalPath(r.URL.Query().Get("next")), http.StatusSeeOther)
		return nil, nil
	})(w, r)
}
