package console

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/node/internal/sessions"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
)

const (
	logInPath = "/log-in"
	// signOutTimeout is how long the user waits for a sign-out that cannot commit.
	signOutTimeout = 10 * time.Second
)

// loginPage is the template data of the page that offers every kind of login.
type loginPage struct {
	Message    string
	User       string // from a failed attempt
	ReturnPath string
	// AcceptsPassword is false on a connection that would expose the password.
	AcceptsPassword bool
	SignInURL       string // empty without single sign-on
	// Presented names the credential that the browser sends by itself, or is empty.
	Presented string
	// Fields and SubmitURL repeat a form that was submitted after the session had ended.
	Fields    []formField
	SubmitURL string
	// HasNoPermission is set for a user who has just signed in with ReceivedGroups.
	HasNoPermission bool
	ReceivedGroups  []string
}

func (c *Console) newLoginPage(r *http.Request, message, returnPath string) *loginPage {
	credentials := c.cfg.Credentials(r)
	page := &loginPage{
		Message: message, ReturnPath: oidc.LocalPath(returnPath), AcceptsPassword: credentials.IsPrivate(),
	}

	if c.cfg.SignOn != nil {
		page.SignInURL = c.cfg.SignOn.ConsoleURL() + pageURL("/sign-in", "next", page.ReturnPath)
	}
	if _, hasToken := credentials.Token(); hasToken {
		page.Presented = "token"
	} else if credentials.Cert != nil {
		page.Presented = "client certificate"
	}
	return page
}

func (p *loginPage) toPage(status int) *pageToRender {
	return &pageToRender{templateName: "login", title: "Log in", templateData: p, httpStatus: status, isLogin: true}
}

// serveUnauthenticated responds to a request that has failed to authenticate.
func (c *Console) serveUnauthenticated(w http.ResponseWriter, r *http.Request, v *visitor, err error) {
	page := c.loginPageFor(w, r, err) // parses the form
	if nextURL := c.submissions.loginURLAfter(r.Context(), submissionIDOf(r)); nextURL != "" {
		http.Redirect(w, r, nextURL, http.StatusSeeOther)
		return
	}
	c.render(w, r, v, page)
}

// loginPageFor returns the page for a request that has failed to authenticate, and sets its headers.
func (c *Console) loginPageFor(w http.ResponseWriter, r *http.Request, err error) *pageToRender {
	page := c.newLoginPage(r, errorMessage(err), r.URL.RequestURI())
	if errors.Is(err, errLoginRequired) || errors.Is(err, sessions.ErrSignedOut) {
		page.Message = ""
	}

	switch {
	case r.Method == http.MethodPost:
		page = c.newLoginPage(r, page.Message, "/")
		page.keepForm(w, r)
	case errors.Is(err, sessions.ErrSignInExpired):
		// The content security policy would block a redirect that follows a search form.
		w.Header().Set("Refresh", "0; url="+page.SignInURL)
	}
	return page.toPage(http.StatusUnauthorized)
}

// challenge returns the header WWW-Authenticate of a response with status 401. It never offers Basic,
// because a browser would prompt for a password, and keep sending it.
func (c *Console) challenge(r *http.Request) string {
	credentials := c.cfg.Credentials(r)
	if _, hasToken := credentials.Token(); hasToken {
		return credentials.Challenge()
	}
	return `Bearer realm="multiraftd"`
}

// keepForm lets the user submit a form again after logging in. Passwords must be typed again.
func (p *loginPage) keepForm(w http.ResponseWriter, r *http.Request) {
	if err := parseSubmittedForm(w, r); err != nil {
		p.Message = errorMessage(err)
		return
	}

	p.SubmitURL = r.URL.RequestURI()
	for _, name := range slices.Sorted(maps.Keys(r.PostForm)) {
		for _, value := range r.PostForm[name] {
			field := formField{Name: name, Value: value, Type: "hidden"}
			if strings.Contains(name, "password") && value != "" {
				field = formField{Name: name, Label: capitalize(strings.ReplaceAll(name, "_", " ")), Type: "password"}
			}
			p.Fields = append(p.Fields, field)
		}
	}
}

// requireAuthorization wraps a handler of the login. While authorization is disabled, there are no sessions.
func (c *Console) requireAuthorization(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if c.cfg.Authorizer.On() {
			next(w, r)
			return
		}
		redirectToLocalPath(w, r, r.URL.Query().Get("next"))
	}
}

func redirectToLocalPath(w http.ResponseWriter, r *http.Request, path string) {
	http.Redirect(w, r, oidc.LocalPath(path), http.StatusSeeOther)
}

func (c *Console) serveLoginForm(w http.ResponseWriter, r *http.Request) {
	c.render(w, r, &visitor{}, c.newLoginPage(r, "", r.URL.Query().Get("next")).toPage(0))
}

func (c *Console) serveLogIn(w http.ResponseWriter, r *http.Request) {
	err := parseSubmittedForm(w, r)
	if err == nil {
		err = c.logIn(w, r)
	}
	if err == nil {
		redirectToLocalPath(w, r, r.PostFormValue("next"))
		return
	}

	page := c.newLoginPage(r, errorMessage(err), r.PostFormValue("next"))
	page.User = access.ClientText(r.PostFormValue("user"))
	c.render(w, r, &visitor{}, page.toPage(httpStatusOf(err)))
}

func (c *Console) logIn(w http.ResponseWriter, r *http.Request) error {
	if r.PostForm.Has("presented") {
		c.sessions.UseCertificate(w, r)
		return nil
	}

	name, password := strings.TrimSpace(r.PostFormValue("user")), r.PostFormValue("password")
	caller, err := c.cfg.Services.LogIn(r.Context(), c.cfg.Credentials(r), name, password)
	if err != nil {
		return err
	}
	return c.sessions.StartWithPassword(w, r, caller.Login, password)
}

// serveSignOut signs the browser out even if the cluster cannot end the user's other sessions.
func (c *Console) serveSignOut(w http.ResponseWriter, r *http.Request) {
	v, err := c.authenticate(r)
	c.sessions.End(w, r)
	if err == nil && v.caller.User != "" {
		ctx, cancel := context.WithTimeout(v.ctx, signOutTimeout)
		defer cancel()
		_, err = c.accessClient.SignOut(ctx, &multiraftv1.SignOutRequest{Name: v.caller.User})
	}
	if err == nil || errors.Is(err, sessions.ErrSignedOut) {
		redirectToLocalPath(w, r, pageURL(logInPath, "done", "signed-out"))
		return
	}

	message := "this browser is signed out, but your sessions in other browsers and any copy of the cookie " +
		"may still work. To end them, log in and sign out again. Cause: " + errorMessage(err)
	c.render(w, r, &visitor{}, c.newLoginPage(r, message, "/").toPage(httpStatusOf(err)))
}
