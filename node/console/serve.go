package console

import (
	"bytes"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/router/access"
)

//go:embed static/page.css static/page.js
var static embed.FS

//go:embed pages/*.html
var pages embed.FS

var templates = parse()

func parse() map[string]*template.Template {
	all := map[string]*template.Template{}
	frame := template.Must(template.New("frame.html").Funcs(words).ParseFS(pages, "pages/frame.html", "pages/parts.html"))
	for _, name := range []string{"home", "groups", "group", "topic", "reset", "trace", "error"} {
		all[name] = template.Must(template.Must(frame.Clone()).ParseFS(pages, "pages/"+name+".html"))
	}
	return all
}

// frame is what all pages have around them.
type frame struct {
	Title   string
	Node    uint64
	Cluster string
	Version string
	User    string // empty = nobody is asked to log in
	Inside  bool
	Live    bool // a newer page takes the place of this one
	Page    any
}

// show is what a page has to say. A handler that returns none has answered by itself.
type show struct {
	page, title string
	live        bool
	with        any
	code        int // 0 = 200
}

func (c *Console) routes() http.Handler {
	mux := http.NewServeMux()
	for name, kind := range map[string]string{"page.css": "text/css; charset=utf-8", "page.js": "text/javascript; charset=utf-8"} { // in any order
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", kind)
			w.Header().Set("Cache-Control", "max-age=300")
			http.ServeFileFS(w, r, static, "static/"+name)
		})
	}
	for pattern, look := range map[string]func(http.ResponseWriter, *http.Request, *visitor) (*show, error){ // in any order
		"GET /{$}": c.home, "GET /groups": c.allGroups, "GET /group": c.group, "GET /topic": c.topic,
	} {
		mux.HandleFunc(pattern, c.open(look))
	}
	for pattern, act := range map[string]func(http.ResponseWriter, *http.Request, *visitor) (*show, error){ // in any order
		"GET /record": c.record, "GET /trace": c.trace, "GET /reset": c.planReset,
		"POST /reset": c.reset, "POST /create": c.create, "POST /append": c.append, "POST /lead": c.lead,
	} {
		mux.HandleFunc(pattern, c.open(inside(act)))
	}
	return guarded(mux)
}

// inside is for pages that have records, or change something.
func inside(next func(http.ResponseWriter, *http.Request, *visitor) (*show, error)) func(http.ResponseWriter, *http.Request, *visitor) (*show, error) {
	return func(w http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
		if !v.inside {
			return nil, errOutside
		}
		return next(w, r, v)
	}
}

// open shows a page to who may see it, or says why not.
func (c *Console) open(page func(http.ResponseWriter, *http.Request, *visitor) (*show, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := c.visit(r)
		if err != nil {
			w.Header().Set("WWW-Authenticate", `Basic realm="multiraftd", charset="UTF-8"`)
			c.write(w, v, &show{page: "error", title: "Log in", with: failure{Why: reason(err)}, code: http.StatusUnauthorized})
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
		s, err := page(w, r.WithContext(v.ctx), v)
		if err != nil {
			s = &show{page: "error", title: "Request failed", with: failure{Why: reason(err), Outside: errors.Is(err, errOutside), Addr: r.Host}, code: codeOf(err)}
		}
		if s != nil {
			c.write(w, v, s)
		}
	}
}

// formBytesMax bounds what a form may send: a record is the largest.
const formBytesMax = 1 << 20

func (c *Console) write(w http.ResponseWriter, v *visitor, s *show) {
	f := frame{Title: s.title, Node: uint64(c.cfg.Node), Cluster: c.cfg.Cluster, Version: c.cfg.Version, User: v.who.User, Inside: v.inside, Live: s.live, Page: s.with}
	if !c.cfg.Gate.On() {
		f.User = ""
	}
	var b bytes.Buffer
	if err := templates[s.page].Execute(&b, f); err != nil {
		http.Error(w, "cannot render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(b.Len()))
	if s.code != 0 {
		w.WriteHeader(s.code)
	}
	_, _ = w.Write(b.Bytes()) // the reader has gone: nobody to tell
}

// failure says why a page is not shown.
type failure struct {
	Why     string
	Outside bool
	Addr    string
}

// usageError says what is wrong with what somebody has typed.
type usageError string

func (e usageError) Error() string { return string(e) }

// reason is an error for people.
func reason(err error) string {
	if st, ok := status.FromError(err); ok {
		return st.Message()
	}
	return err.Error()
}

var statuses = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.NotFound: http.StatusNotFound, codes.AlreadyExists: http.StatusConflict,
	codes.FailedPrecondition: http.StatusConflict, codes.PermissionDenied: http.StatusForbidden, codes.Unauthenticated: http.StatusUnauthorized,
	codes.ResourceExhausted: http.StatusTooManyRequests, codes.Unavailable: http.StatusServiceUnavailable, codes.DeadlineExceeded: http.StatusGatewayTimeout,
	codes.OutOfRange: http.StatusBadRequest,
}

func codeOf(err error) int {
	var usage usageError
	var denied *access.Denied
	switch code := statuses[status.Code(err)]; {
	case errors.Is(err, errOutside), errors.As(err, &denied):
		return http.StatusForbidden
	case errors.As(err, &usage):
		return http.StatusBadRequest
	case code != 0:
		return code
	}
	return http.StatusInternalServerError
}
