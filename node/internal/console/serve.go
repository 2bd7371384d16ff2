package console

import (
	"bytes"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/node/internal/bodybudget"
	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/node/internal/sessions"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/grpcapi"
)

//go:embed static/page.css static/page.js
var staticFiles embed.FS

//go:embed pages/*.html
var pageFiles embed.FS

var templates = parseTemplates()

func parseTemplates() map[string]*template.Template {
	all := map[string]*template.Template{}
	frame := template.Must(template.New("frame.html").Funcs(templateFuncs).ParseFS(pageFiles, "pages/frame.html",
		"pages/parts.html", "pages/topic_list.html", "pages/topic_header.html"))
	for _, name := range []string{
		"home", "groups", "group", "topic", "reset", "trace", "error", "form", "settings", "deleted",
		"users", "acls", "tail", "node", "moves", "mirrors", "transactions", "transaction", "schemas", "subject",
		"queues", "queue", "topics", "clients", "traffic", "login", "dead_records",
	} {
		all[name] = template.Must(template.Must(frame.Clone()).ParseFS(pageFiles, "pages/"+name+".html"))
	}
	return all
}

// pageLayout is the template data of the layout that all pages share.
type pageLayout struct {
	Title        string
	Node         uint64
	Cluster      string
	Version      string
	User         string   // empty while authorization is disabled
	Groups       []string // those of the user's groups that have an effect
	HasPassword  bool     // the user has logged in with a password
	CanSignOut   bool
	CanModify    bool     // the visitor is not limited to the cluster's status
	Refusal      string   // why the submitted form was refused
	IsRepeated   bool     // the form that redirected to this page had been submitted before
	CanSeeAll    bool     // the visitor may see the pages about the whole cluster
	AutoRefresh  bool     // the page refreshes itself
	Notice       string   // success message of the action that redirected to this page
	NoticeDetail string   // continues Notice
	Warnings     []string // shown below Notice
	Navigation   []navGroup
	TopicHeader  *topicHeader
	Page         any

	visitor *visitor
}

// Offers reports whether the visitor may execute the action at path on the named object.
func (l pageLayout) Offers(path, name string) bool { return l.visitor.isOffered(path, name) }

// pageToRender is the result of a page handler: the template to render and its data. A handler that
// has written its own response returns a nil *pageToRender.
type pageToRender struct {
	templateName, title string
	autoRefresh         bool
	templateData        any
	httpStatus          int          // 0 means 200
	isLogin             bool         // the page has no navigation
	topicHeader         *topicHeader // set on the tabs of a topic
	// noticeDetail and warnings describe the result of the action that redirected to this page.
	noticeDetail string
	warnings     []string
	refusal      string
}

// withRefusal makes a page with a form show why the form's input was refused.
func (p *pageToRender) withRefusal(err error) *pageToRender {
	p.refusal, p.httpStatus, p.autoRefresh = errorMessage(err), httpStatusOf(err), false
	return p
}

// pageFunc handles a request of an authenticated visitor.
type pageFunc func(http.ResponseWriter, *http.Request, *visitor) (*pageToRender, error)

func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	topics := topicAdminPages{c}
	users := userAndACLPages{c}

	// Map order does not matter.
	for name, kind := range map[string]string{
		"page.css": "text/css; charset=utf-8",
		"page.js":  "text/javascript; charset=utf-8",
	} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", kind)
			w.Header().Set("Cache-Control", "max-age=300")
			http.ServeFileFS(w, r, staticFiles, "static/"+name)
		})
	}

	// Map order does not matter.
	for pattern, look := range map[string]pageFunc{
		"GET /{$}":      c.serveHome,
		"GET /groups":   c.serveConsumerGroups,
		"GET /group":    c.serveConsumerGroup,
		"GET /queues":   c.serveQueues,
		"GET /queue":    c.serveQueue,
		"GET /topics":   c.serveTopics,
		"GET /topic":    c.serveTopic,
		"GET /settings": topics.serveSettings,

		"GET /node":         c.requireDescribeAll(c.serveNode),
		"GET /moves":        c.requireDescribeAll(c.serveMoves),
		"GET /mirrors":      c.requireDescribeAll(c.serveMirrors),
		"GET /traffic":      c.serveTraffic,
		"GET /clients":      c.serveClients,
		"GET /transactions": c.serveTransactions,
		"GET /transaction":  c.serveTransaction,
	} {
		mux.HandleFunc(pattern, c.pageHandler(look))
	}

	// Map order does not matter.
	for pattern, act := range map[string]pageFunc{
		"GET /record":  c.serveRecordDownload,
		"GET /matches": c.serveMatchDownload,
		"GET /trace":   c.serveTrace,
		"GET /tail":    c.serveTail,
		"GET /deleted": topics.serveDeletedTopics,
		"GET /users":   users.serveUsers,
		"GET /acls":    users.serveACLs,
	} {
		mux.HandleFunc(pattern, c.pageHandler(requireDataAndAdminAccess(act)))
	}

	// Map order does not matter.
	for pattern, a := range c.formActions() {
		mux.HandleFunc(strings.Replace(pattern, "POST", "GET", 1),
			c.pageHandler(requireDataAndAdminAccess(a.serveForm)))
		mux.HandleFunc(pattern, c.pageHandler(requireDataAndAdminAccess(c.submissionHandler(a))))
	}

	if c.cfg.Schemas != nil {
		mux.HandleFunc("GET /schemas", c.pageHandler(requireDataAndAdminAccess(c.serveSubjects)))
		mux.HandleFunc("GET /subject", c.pageHandler(requireDataAndAdminAccess(c.serveSubject)))
	}

	mux.HandleFunc("GET /log-in", c.requireAuthorization(c.serveLoginForm))
	mux.HandleFunc("POST /log-in", c.requireAuthorization(c.serveLogIn))
	mux.HandleFunc("POST /sign-out", c.requireAuthorization(c.serveSignOut))
	if c.cfg.SignOn != nil {
		mux.HandleFunc("GET /sign-in", c.requireAuthorization(c.serveSignIn))
		mux.HandleFunc("GET "+oidc.CallbackPath, c.requireAuthorization(c.serveSignInCallback))
	}

	return withCrossOriginProtection(mux)
}

// requireDataAndAdminAccess wraps a handler that reads records, users or ACLs, or makes changes.
// It rejects visitors who may only view the cluster's status: those on other hosts while
// authorization is disabled.
func requireDataAndAdminAccess(next pageFunc) pageFunc {
	return func(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
		if !v.hasDataAndAdminAccess {
			return nil, errRemoteBrowserDenied
		}
		return next(w, r, v)
	}
}

// requireDescribeAll wraps a handler that shows the whole cluster. It requires the same permissions
// as the RPCs NodeStatus and DescribeRebalancing.
func (c *Console) requireDescribeAll(next pageFunc) pageFunc {
	return func(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
		if !v.canListAllResources {
			if err := c.cfg.Services.MayOverview(v.ctx); err != nil {
				return nil, err
			}
		}
		return next(w, r, v)
	}
}

// pageHandler authenticates the visitor, calls the page function, and renders the page or error
// that the function returns.
func (c *Console) pageHandler(page pageFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := c.authenticate(r)

		// A starting node may only assume that authorization is enabled. If the node has stored that
		// setting, it shows the login form, because a super user needs the console without a quorum too.
		mayNeedNoLogin := !c.cfg.Authorizer.HasCaughtUp() && !c.cfg.Meta().Access().Authorization()
		if err != nil && (grpcapi.IsRetriable(err) || mayNeedNoLogin) {
			w.Header().Set("Refresh", "2") // makes the browser retry
			http.Error(w, "the node cannot check logins yet, because it is starting", http.StatusServiceUnavailable)
			return
		}
		if err != nil {
			c.serveUnauthenticated(w, r, v, err)
			return
		}

		var s *pageToRender
		if err = parseSubmittedForm(w, r); err == nil {
			s, err = page(w, r.WithContext(v.ctx), v)
		}

		if err != nil {
			s = &pageToRender{
				templateName: "error",
				title:        "Request failed",
				templateData: errorPage{
					Message:         errorMessage(err),
					IsRemoteVisitor: errors.Is(err, errRemoteBrowserDenied),
					RequestHost:     shellSafeHost(r.Host),
				},
				httpStatus: httpStatusOf(err),
			}
		}

		if s != nil {
			c.render(w, r, v, s)
		}
	}
}

// formBytesMax bounds a submitted form. The largest form is the one that appends a record.
const formBytesMax = 1 << 20

// formUploadTimeout keeps a stalled upload from holding memory.
const formUploadTimeout = time.Minute

// parseSubmittedForm parses the form of a POST request, and returns an error if the form is
// malformed or too large. Request.FormValue ignores such errors, so a handler would otherwise see
// empty fields.
func parseSubmittedForm(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodPost {
		return nil
	}

	// Setting a deadline fails only if the connection is closed, or has none.
	conn := http.NewResponseController(w)
	_ = conn.SetReadDeadline(time.Now().Add(formUploadTimeout))

	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	err := r.ParseForm()
	if err == nil {
		err = r.ParseMultipartForm(formBytesMax)
	}
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return usageError("cannot read the form: the form is larger than the limit of " + formatBytes(formBytesMax))
	}
	if errors.Is(err, bodybudget.ErrExhausted) {
		return status.Error(codes.Unavailable, "cannot read the form: "+bodybudget.ErrExhausted.Error())
	}
	if err != nil && !errors.Is(err, http.ErrNotMultipart) {
		return usageError("cannot read the form: " + err.Error())
	}

	_ = conn.SetReadDeadline(time.Time{}) // its expiry would cancel the request
	return nil
}

var plainHostPattern = regexp.MustCompile(`^([\w.-]+|\[[\da-fA-F:.]+\])(:\d+)?$`)

// shellSafeHost makes the value of a Host header safe to show in a shell command that the user may
// copy. It returns a placeholder if the value contains characters that a shell could interpret.
func shellSafeHost(host string) string {
	if !plainHostPattern.MatchString(host) {
		return "ADDRESS:PORT"
	}
	return host
}

func (c *Console) render(w http.ResponseWriter, r *http.Request, v *visitor, s *pageToRender) {
	f := pageLayout{
		Title:        s.title,
		Node:         uint64(c.cfg.Node),
		Cluster:      c.cfg.Cluster,
		Version:      c.cfg.Version,
		User:         v.caller.User,
		CanModify:    v.hasDataAndAdminAccess,
		CanSeeAll:    v.canListAllResources,
		NoticeDetail: s.noticeDetail,
		Warnings:     s.warnings,
		AutoRefresh:  s.autoRefresh,
		TopicHeader:  s.topicHeader,
		Page:         s.templateData,
		Refusal:      s.refusal,
		visitor:      v,
	}

	if !s.isLogin {
		f.Navigation = navigationFor(v, r.URL.Path)
	}

	if !c.cfg.Authorizer.On() {
		f.User = ""
	} else if !v.caller.IsAnonymous() {
		f.Groups, f.HasPassword, f.CanSignOut = c.cfg.Authorizer.GroupsOf(v.caller), v.caller.UsesPassword(), true
	}
	if s.httpStatus == 0 {
		f.Notice = successMessages[r.URL.Query().Get("done")]
		f.IsRepeated = r.URL.Query().Has("repeated")
	}

	var b bytes.Buffer
	if err := templates[s.templateName].Execute(&b, f); err != nil {
		http.Error(w, "cannot render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(b.Len()))
	if s.httpStatus == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	if s.httpStatus == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", c.challenge(r))
	}
	if s.httpStatus != 0 {
		w.WriteHeader(s.httpStatus)
	}
	_, _ = w.Write(b.Bytes()) // fails only if the client has disconnected
}

// errorPage is the template data of the error page.
type errorPage struct {
	Message         string
	IsRemoteVisitor bool
	RequestHost     string
}

// usageError reports invalid user input.
type usageError string

func (e usageError) Error() string { return string(e) }

// errorMessage returns the text of err without the gRPC status prefix. It also removes the name of
// the request's invalid field, which differs from the label in the form.
func errorMessage(err error) string {
	st, ok := status.FromError(err)
	if !ok {
		return err.Error()
	}

	message := st.Message()
	for _, detail := range st.Details() {
		if request, ok := detail.(*errdetails.BadRequest); ok {
			for _, violation := range request.GetFieldViolations() {
				message = strings.TrimPrefix(message, violation.GetField()+": ")
			}
		}
	}
	return message
}

var httpStatusByGRPCCode = map[codes.Code]int{
	codes.InvalidArgument:    http.StatusBadRequest,
	codes.NotFound:           http.StatusNotFound,
	codes.AlreadyExists:      http.StatusConflict,
	codes.FailedPrecondition: http.StatusConflict,
	codes.PermissionDenied:   http.StatusForbidden,
	codes.Unauthenticated:    http.StatusUnauthorized,
	codes.ResourceExhausted:  http.StatusTooManyRequests,
	codes.Unavailable:        http.StatusServiceUnavailable,
	codes.DeadlineExceeded:   http.StatusGatewayTimeout,
	codes.OutOfRange:         http.StatusBadRequest,
	codes.Aborted:            http.StatusGatewayTimeout,
}

func httpStatusOf(err error) int {
	if remembered, ok := errors.AsType[*submissionError](err); ok {
		return remembered.httpStatus
	}

	var usage usageError
	var denied *access.DeniedError
	switch code := httpStatusByGRPCCode[status.Code(err)]; {
	case errors.Is(err, errRemoteBrowserDenied), errors.As(err, &denied):
		return http.StatusForbidden
	case errors.Is(err, errTooManyReads), errors.Is(err, errTooManyDownloads):
		return http.StatusTooManyRequests
	case errors.As(err, &usage), errors.Is(err, recordfilter.ErrTooSlow):
		return http.StatusBadRequest
	case errors.Is(err, sessions.ErrNoKey), errors.Is(err, sessions.ErrUnconfirmed):
		return http.StatusServiceUnavailable
	case errors.Is(err, errLoginRequired), errors.Is(err, sessions.ErrEnded), errors.Is(err, sessions.ErrExpired),
		errors.Is(err, sessions.ErrSignInExpired):
		return http.StatusUnauthorized
	case registry.CodeOf(err) != 0:
		return registry.CodeOf(err).HTTPStatus()
	case code != 0:
		return code
	}
	return http.StatusInternalServerError
}
