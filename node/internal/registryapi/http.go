package registryapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/node/internal/bodybudget"
	"github.com/multiraftd/multiraftd/registry"
)

// PathPrefix starts the path of every request.
const PathPrefix = "/registry"

const (
	contentType = "application/vnd.schemaregistry.v1+json"
	// schemaBodyBytesMax leaves space for the JSON escapes in a schema of the maximum size.
	schemaBodyBytesMax = 4 << 20
	// settingsBodyBytesMax is small, because decoded JSON can take a hundred times its size.
	settingsBodyBytesMax = 16 << 10
	uploadTimeout        = 10 * time.Second // grows as the body arrives
)

// request is one call of the REST API.
type request struct {
	*Service
	ctx      context.Context
	response http.ResponseWriter
	body     io.ReadCloser
	query    url.Values
	header   http.Header
	method   string
	// restartTimeout cancels ctx and replaces it.
	restartTimeout func()

	// The parameters from the path. They are zero if the path does not have them.
	subject, guid string
	version, id   int
}

// schemaText is a response that is sent without JSON encoding.
type schemaText string

// objectList is a response that is encoded one element at a time, because it can be large.
type objectList struct {
	versions []*registry.Version
	toObject func(*registry.Version) map[string]any
}

// ServeHTTP implements http.Handler.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	timeout := writeTimeout
	if r.Method == http.MethodGet {
		timeout = readTimeout
	}

	req := &request{Service: s, response: w, body: r.Body, query: r.URL.Query(), header: r.Header, method: r.Method}
	cancel := func() {}
	req.restartTimeout = func() {
		cancel()
		req.ctx, cancel = s.beginRequest(r.Context(), timeout)
	}
	req.restartTimeout()
	defer func() { cancel() }()

	response, err := req.route(r.Method, strings.TrimPrefix(r.URL.EscapedPath(), PathPrefix))
	if registry.CodeOf(err) == registry.Unavailable && s.lifetime.Err() != nil && r.Method != http.MethodDelete {
		// The node is stopping. franz-go tries its next URL only if the connection closes. It must
		// not repeat a deletion, because "latest" could then name another version.
		panic(http.ErrAbortHandler)
	}
	if err != nil {
		writeError(w, cmp.Or(registry.CodeOf(err), registry.Internal), err.Error())
		return
	}

	setContentType(w)
	if err := writeResponse(w, response); err != nil {
		s.topic.Logger.Debug("cannot send a schema registry response", "err", err)
	}
}

func setContentType(w http.ResponseWriter) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

func writeResponse(w io.Writer, response any) error {
	switch response := response.(type) {
	case schemaText:
		_, err := io.WriteString(w, string(response))
		return err
	case objectList:
		return response.writeTo(w)
	default:
		return encodeJSON(w, response)
	}
}

// encodeJSON does not escape HTML, which could make a response six times as large as its schema.
func encodeJSON(w io.Writer, value any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(value)
}

func (l objectList) writeTo(w io.Writer) error {
	pending := bytes.NewBufferString("[")
	for i, v := range l.versions {
		if i > 0 {
			pending.WriteByte(',')
		}
		if err := encodeJSON(pending, l.toObject(v)); err != nil {
			return err
		}
		if _, err := pending.WriteTo(w); err != nil {
			return err
		}
	}

	_, err := fmt.Fprintf(w, "%s]\n", pending)
	return err
}

// Reject writes an error in the registry's format, for a request that does not reach the Service.
func Reject(w http.ResponseWriter, _ *http.Request, message string, status int) {
	code := registry.Code(status)
	switch status {
	case http.StatusForbidden:
		code = registry.Forbidden
	case http.StatusServiceUnavailable:
		code = registry.Unavailable
	}
	writeError(w, code, message)
}

func writeError(w http.ResponseWriter, code registry.Code, message string) {
	switch code {
	case registry.Unavailable:
		w.Header().Set("Retry-After", "1")
	case http.StatusUnauthorized:
		if w.Header().Get("WWW-Authenticate") == "" { // a rejected token has its own challenge
			w.Header().Set("WWW-Authenticate", `Basic realm="multiraftd", charset="UTF-8"`)
		}
	}

	setContentType(w)
	w.WriteHeader(code.HTTPStatus())
	_ = writeResponse(w, registry.Error{Code: code, Message: message}) // fails only if the client is gone
}

// decodeBody reads the JSON body. Handlers call it after they have checked the permissions.
func (r *request) decodeBody(into any, bytesMax int64) error {
	body, err := r.readBody(bytesMax)
	if err == nil {
		err = json.Unmarshal(bytes.TrimPrefix(body, []byte("\ufeff")), into)
	}

	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return registry.Errorf(http.StatusRequestEntityTooLarge, "the request body exceeds the limit of %d KiB",
			bytesMax>>10)
	}
	if errors.Is(err, bodybudget.ErrExhausted) {
		return unavailable(err)
	}
	if err != nil && registry.CodeOf(err) == 0 {
		return registry.Errorf(http.StatusBadRequest, "cannot read the request body as JSON: %.300v", err)
	}
	return err
}

// readBody reads the body, and then restarts the request's timeout, which a slow upload could use up.
func (r *request) readBody(bytesMax int64) ([]byte, error) {
	defer r.restartTimeout()
	return bodybudget.ReadAll(r.response, r.body, bytesMax, uploadTimeout)
}

// flag returns a boolean query parameter. The Python client sends "True".
func (r *request) flag(name string) bool { return strings.EqualFold(r.query.Get(name), "true") }
