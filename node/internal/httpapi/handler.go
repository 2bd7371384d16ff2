package httpapi

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Limits on concurrent requests from all clients, and on the size of a request.
const (
	concurrentAppendsMax = 32
	concurrentReadsMax   = 32
	// concurrentJobWritesMax limits the responses of receives that are larger than smallJobsBytesMax.
	concurrentJobWritesMax = 64
	smallJobsBytesMax      = 16 << 10

	bodyBytesMax  = 8 << 20 // each record is also subject to the node's record size limit
	batchBytesMax = 8 << 20 // the same limit that the node applies to any record batch
)

// Registry is the part of a schema registry that a Handler uses.
type Registry interface {
	// HasSubject reports whether a subject exists that the caller in ctx may know about.
	HasSubject(ctx context.Context, subject string) bool
}

// Handler serves the HTTP API.
type Handler struct {
	// Registry may be set before the first request. An append of plain text to a topic with a schema is then
	// refused.
	Registry Registry

	mux         *http.ServeMux
	logClient   multiraftv1.LogServiceClient
	adminClient multiraftv1.AdminServiceClient
	queueClient multiraftv1.QueueServiceClient

	appendSemaphore, readSemaphore, receiveSemaphore chan struct{} // limit concurrent requests
	jobWriteSemaphore                                chan struct{}
}

// New returns a handler that calls the log, admin and queue services through conn.
func New(conn grpc.ClientConnInterface) *Handler {
	return NewWithReceiveLimit(conn, concurrentJobWritesMax)
}

// NewWithReceiveLimit is like New, but sets the limit on concurrent receives, which mostly wait.
func NewWithReceiveLimit(conn grpc.ClientConnInterface, receivesMax int) *Handler {
	h := &Handler{
		mux:               http.NewServeMux(),
		logClient:         multiraftv1.NewLogServiceClient(conn),
		adminClient:       multiraftv1.NewAdminServiceClient(conn),
		queueClient:       multiraftv1.NewQueueServiceClient(conn),
		appendSemaphore:   make(chan struct{}, concurrentAppendsMax),
		readSemaphore:     make(chan struct{}, concurrentReadsMax),
		receiveSemaphore:  make(chan struct{}, receivesMax),
		jobWriteSemaphore: make(chan struct{}, concurrentJobWritesMax),
	}
	for _, route := range h.routes() {
		h.mux.Handle(route.pattern, route)
	}
	return h
}

// routes lists the endpoints. A test compares the list with openapi.json.
func (h *Handler) routes() []route {
	return []route{
		{"GET /v1/openapi.json", nil, serveOpenAPI},
		{"GET /v1/topics", nil, h.serveTopicList},
		{"POST /v1/topics/{topic}/records",
			[]string{"key", "partition", "split", "input", recordHeaderParameter, expectedOffsetParameter},
			limitConcurrency(h.appendSemaphore, h.serveAppend)},
		{"GET /v1/topics/{topic}/records", []string{"partition", "from", "limit", "follow", "uncommitted"},
			limitConcurrency(h.readSemaphore, h.serveRead)},
		{"POST /v1/queues/{queue}/receive", []string{"wait", "limit"},
			limitConcurrency(h.receiveSemaphore, h.serveReceive)},
		h.acknowledgeRoute("accept", multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT),
		h.acknowledgeRoute("release", multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RELEASE, "delay", "reason"),
		h.acknowledgeRoute("return", multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN, "delay"),
		h.acknowledgeRoute("reject", multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT, "reason"),
		h.acknowledgeRoute("renew", multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RENEW),
		h.pauseRoute("pause", true),
		h.pauseRoute("resume", false),
		{"POST /v1/queues/{queue}/redrive", []string{"force"}, limitConcurrency(h.readSemaphore, h.serveRedrive)},
	}
}

// route is one endpoint of the API.
type route struct {
	pattern    string   // in the syntax of http.ServeMux
	parameters []string // the accepted query parameters; serve receives only these
	serve      queryHandler
}

// queryHandler serves a request whose query string has been parsed into q.
type queryHandler func(w http.ResponseWriter, r *http.Request, q url.Values)

// ServeHTTP implements http.Handler.
func (rt route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, unknown, err := parseQuery(r.URL.RawQuery, rt.parameters)
	if len(unknown) > 0 {
		w.Header().Set(unknownParametersHeader, formatUnknownParameters(unknown))
	}
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	// A misspelled parameter of a change may be its condition, key or delay.
	if len(unknown) > 0 && r.Method == http.MethodPost {
		writeBadRequest(w, "unknown parameter %s; nothing was changed. The parameters of this endpoint are: %s",
			formatUnknownParameters(unknown), cmp.Or(strings.Join(rt.parameters, ", "), "none"))
		return
	}
	rt.serve(w, r, q)
}

//go:embed openapi.json
var openAPIDocument []byte

func serveOpenAPI(w http.ResponseWriter, _ *http.Request, _ url.Values) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(openAPIDocument) // fails only if the client has disconnected
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// limitConcurrency returns a handler that runs at most cap(slots) requests at a time. It rejects
// further requests with status 429.
func limitConcurrency(slots chan struct{}, serve queryHandler) queryHandler {
	return runInSlot(slots, serve, func(w http.ResponseWriter, r *http.Request, _ url.Values) {
		Reject(w, r,
			fmt.Sprintf("too many concurrent HTTP %s requests for records on this node (limit %d); retry later",
				r.Method, cap(slots)), http.StatusTooManyRequests)
	})
}

// runInSlot returns a handler that calls serve with a slot, or otherwise if none is free.
func runInSlot(slots chan struct{}, serve, otherwise queryHandler) queryHandler {
	return func(w http.ResponseWriter, r *http.Request, q url.Values) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			serve(w, r, q)
		default:
			otherwise(w, r, q)
		}
	}
}

// httpStatusByGRPCCode maps gRPC codes to HTTP statuses, as google.api.http does. The exception is
// Aborted, which here means an unknown outcome, like a timeout. Other codes map to 500.
var httpStatusByGRPCCode = map[codes.Code]int{
	codes.InvalidArgument:    http.StatusBadRequest,
	codes.OutOfRange:         http.StatusBadRequest,
	codes.FailedPrecondition: http.StatusBadRequest,
	codes.Unauthenticated:    http.StatusUnauthorized,
	codes.PermissionDenied:   http.StatusForbidden,
	codes.NotFound:           http.StatusNotFound,
	codes.AlreadyExists:      http.StatusConflict,
	codes.Aborted:            http.StatusGatewayTimeout,
	codes.ResourceExhausted:  http.StatusTooManyRequests,
	codes.Unavailable:        http.StatusServiceUnavailable,
	codes.DeadlineExceeded:   http.StatusGatewayTimeout,
}

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	code, ok := httpStatusByGRPCCode[status.Code(err)]
	if !ok {
		code = http.StatusInternalServerError
	}

	st := status.Convert(err)
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			seconds := (info.GetRetryDelay().AsDuration() + time.Second - 1) / time.Second
			w.Header().Set("Retry-After", strconv.FormatInt(int64(seconds), 10))
		}

		switch info, _ := detail.(*errdetails.ErrorInfo); info.GetReason() {
		case "OFFSET_IN_USE":
			code = http.StatusConflict
			w.Header().Set(highWatermarkHeader, info.GetMetadata()["high_watermark"])
		case "INVALID_RECEIPT":
			code = http.StatusConflict
		case "TOPIC_READ_ONLY":
			code = http.StatusServiceUnavailable // the same request succeeds after the promotion
		}
	}

	Reject(w, r, st.Message(), code)
}

// Reject writes an error response, like http.Error. Statuses 429 and 503 get a Retry-After header
// of one second, unless the caller has set that header.
//
// A request for server-sent events is a special case, because a browser's EventSource never
// reconnects after a status other than 200. If the error is transient, Reject responds to such a
// request with status 200 and an error event. The browser then reconnects after a second.
func Reject(w http.ResponseWriter, r *http.Request, message string, code int) {
	if (code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable) &&
		w.Header().Get("Retry-After") == "" {
		w.Header().Set("Retry-After", "1")
	}

	transient := code == http.StatusTooManyRequests || code == http.StatusConflict ||
		code >= http.StatusInternalServerError
	if !transient || r.Method != http.MethodGet || !acceptsEventStream(r) {
		http.Error(w, message, code)
		return
	}

	setEventStreamHeaders(w)
	// The write fails only if the client has disconnected.
	_, _ = w.Write(appendErrorEvent([]byte("retry: 1000\n"), message))
}

func writeBadRequest(w http.ResponseWriter, format string, args ...any) {
	http.Error(w, fmt.Sprintf(format, args...), http.StatusBadRequest)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// topicSummary is the JSON form of a topic in the topic list.
type topicSummary struct {
	Name       string `json:"name"`
	Partitions uint32 `json:"partitions"`
	Replicas   uint32 `json:"replicas"`
}

func (h *Handler) serveTopicList(w http.ResponseWriter, r *http.Request, _ url.Values) {
	all, err := h.adminClient.ListTopics(r.Context(), &multiraftv1.ListTopicsRequest{})
	if err != nil {
		writeError(w, r, err)
		return
	}

	lines := []topicSummary{}
	for _, t := range all.GetTopics() {
		lines = append(lines, topicSummary{t.GetName(), t.GetPartitions(), t.GetReplicas()})
	}
	writeJSON(w, lines)
}
