package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Limits at one time, of all clients.
const (
	appendsMax = 32
	readsMax   = 32
	bodyMax    = 8 << 20 // of one append; each record may have what the node takes
)

// Handler answers the requests.
type Handler struct {
	mux            *http.ServeMux
	log            multiraftv1.LogServiceClient
	admin          multiraftv1.AdminServiceClient
	appends, reads chan struct{} // as many as run
}

// New returns a handler that asks at a connection.
func New(conn grpc.ClientConnInterface) *Handler {
	h := &Handler{mux: http.NewServeMux(), log: multiraftv1.NewLogServiceClient(conn), admin: multiraftv1.NewAdminServiceClient(conn),
		appends: make(chan struct{}, appendsMax), reads: make(chan struct{}, readsMax)}
	h.mux.HandleFunc("GET /v1/topics", h.list)
	h.mux.HandleFunc("POST /v1/topics/{topic}/records", few(h.appends, h.append))
	h.mux.HandleFunc("GET /v1/topics/{topic}/records", few(h.reads, h.read))
	return h
}

// ServeHTTP is part of http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// few refuses what comes on top.
func few(turns chan struct{}, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
			serve(w, r)
		default:
			w.Header().Set("Retry-After", "1")
			Reject(w, r, fmt.Sprintf("too many concurrent HTTP %s requests for records on this node (limit %d); retry later", r.Method, cap(turns)), http.StatusTooManyRequests)
		}
	}
}

// httpCodes are what gRPC's mean, as in google.api.http. Others are 500.
var httpCodes = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.OutOfRange: http.StatusBadRequest, codes.FailedPrecondition: http.StatusBadRequest,
	codes.Unauthenticated: http.StatusUnauthorized, codes.PermissionDenied: http.StatusForbidden, codes.NotFound: http.StatusNotFound,
	codes.AlreadyExists: http.StatusConflict, codes.Aborted: http.StatusConflict, codes.ResourceExhausted: http.StatusTooManyRequests,
	codes.Unavailable: http.StatusServiceUnavailable, codes.DeadlineExceeded: http.StatusGatewayTimeout,
}

func fail(w http.ResponseWriter, r *http.Request, err error) {
	code, ok := httpCodes[status.Code(err)]
	if !ok {
		code = http.StatusInternalServerError
	}
	Reject(w, r, status.Convert(err).Message(), code)
}

// Reject is http.Error for the routes of this package. An EventSource stops permanently at any
// status but 200, so it gets a transient error as an event, and reconnects after a second.
func Reject(w http.ResponseWriter, r *http.Request, message string, code int) {
	transient := code == http.StatusTooManyRequests || code == http.StatusConflict || code >= http.StatusInternalServerError
	if !transient || r.Method != http.MethodGet || !acceptsEvents(r) {
		http.Error(w, message, code)
		return
	}
	setEventHeaders(w)
	_, _ = w.Write(appendError([]byte("retry: 1000\n"), message)) // fails only if the client has gone
}

func bad(w http.ResponseWriter, format string, args ...any) {
	http.Error(w, fmt.Sprintf(format, args...), http.StatusBadRequest)
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // it fails for who has gone
}

// topicLine is a topic in a list.
type topicLine struct {
	Name       string `json:"name"`
	Partitions uint32 `json:"partitions"`
	Replicas   uint32 `json:"replicas"`
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request) {
	all, err := h.admin.ListTopics(r.Context(), &multiraftv1.ListTopicsRequest{})
	if err != nil {
		fail(w, r, err)
		return
	}
	lines := []topicLine{}
	for _, t := range all.GetTopics() {
		lines = append(lines, topicLine{t.GetName(), t.GetPartitions(), t.GetReplicas()})
	}
	answer(w, lines)
}

// describe finds a topic, and the partition that a request names; -1 = none.
func (h *Handler) describe(r *http.Request) (t *multiraftv1.DescribeResponse, partition int, err error) {
	t, err = h.log.Describe(r.Context(), &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: r.PathValue("topic")}, Linearizable: r.Method == http.MethodGet})
	text := r.URL.Query().Get("partition")
	if err != nil || text == "" {
		return t, -1, err
	}
	partition, err = strconv.Atoi(text)
	if err != nil || partition < 0 || partition >= len(t.GetPartitions()) {
		return nil, 0, status.Errorf(codes.InvalidArgument, "invalid parameter partition=%s: topic %s has partitions 0 to %d", text, t.GetName(), len(t.GetPartitions())-1)
	}
	return t, partition, nil
}
