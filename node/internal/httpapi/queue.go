package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/node/internal/bodybudget"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Limits of QueueService.Receive.
const (
	receiveRecordsMax = 1000
	receiveWaitMax    = 5 * time.Minute
)

// serveReceive locks records of a queue, and returns them as JSON lines.
func (h *Handler) serveReceive(w http.ResponseWriter, r *http.Request, q url.Values) {
	req, err := parseReceiveRequest(q)
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	// net/http notices a disconnect only once the body has been read. An abandoned request would
	// otherwise keep waiting, and lock the next record.
	body, ok := readDecodedBody(w, r)
	if !ok {
		return
	}
	if text := strings.TrimSpace(string(body)); text != "" && text != "{}" {
		writeBadRequest(w, "receive takes no request body; put its parameters in the URL, as in receive?wait=20s")
		return
	}

	req.Group = r.PathValue("queue")
	resp, err := h.queueClient.Receive(r.Context(), req)
	if err != nil {
		writeError(w, r, err)
		return
	}
	if len(resp.GetRecords()) == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}

	if proto.Size(resp) > smallJobsBytesMax {
		select {
		case h.jobWriteSemaphore <- struct{}{}:
			defer func() { <-h.jobWriteSemaphore }()
		default:
			h.returnJobs(w, r, resp.GetRecords())
			return
		}
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	for _, record := range resp.GetRecords() {
		if err := writeJob(w, record, resp.GetLockMs()); err != nil {
			return // the client has disconnected, and the locks will expire
		}
	}
}

// returnJobs rejects a receive whose records would wait in memory behind slow clients.
func (h *Handler) returnJobs(w http.ResponseWriter, r *http.Request, records []*multiraftv1.QueueRecord) {
	var calls errgroup.Group
	for _, record := range records {
		calls.Go(func() error {
			_, err := h.queueClient.Acknowledge(r.Context(), &multiraftv1.AcknowledgeRequest{
				Group:   r.PathValue("queue"),
				Receipt: record.GetReceipt(),
				Action:  multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RETURN,
			})
			return err
		})
	}

	if err := calls.Wait(); err != nil {
		writeError(w, r, err)
		return
	}
	Reject(w, r, "this node is sending too many large jobs; retry later", http.StatusTooManyRequests)
}

func parseReceiveRequest(q url.Values) (*multiraftv1.ReceiveRequest, error) {
	limit, err := strconv.Atoi(orDefault(strings.TrimSpace(q.Get("limit")), "1"))
	if err != nil || limit < 1 || limit > receiveRecordsMax {
		return nil, fmt.Errorf("invalid parameter limit=%.100q: use 1 to %d records", q.Get("limit"), receiveRecordsMax)
	}

	wait, err := units.ParseDuration(orDefault(q.Get("wait"), "0s"))
	if err != nil || wait < 0 || wait > receiveWaitMax {
		return nil, fmt.Errorf("invalid parameter wait=%.100q: use a duration with a unit, such as 20s, of at most %v",
			q.Get("wait"), receiveWaitMax)
	}

	return &multiraftv1.ReceiveRequest{MaxRecords: uint32(limit), WaitMs: uint32(wait.Milliseconds())}, nil
}

func writeJob(w http.ResponseWriter, r *multiraftv1.QueueRecord, lockMillis uint32) error {
	record := recordbatch.Record{
		Key:             r.GetRecord().GetKey(),
		Value:           r.GetRecord().GetValue(),
		TimestampMillis: r.GetRecord().GetTimestampMs(),
		Offset:          r.GetOffset(),
	}
	for _, h := range r.GetRecord().GetHeaders() {
		record.Headers = append(record.Headers, recordbatch.Header{Key: h.GetKey(), Value: h.GetValue()})
	}

	fields := recordtext.JobFields{
		Topic:      r.GetTopic(),
		Attempt:    int(r.GetAttempt()),
		Receipt:    r.GetReceipt(),
		LockMillis: lockMillis,
	}
	return recordtext.WriteJobJSON(w, fields, r.GetPartition(), &record)
}

// renewResponse is the JSON response to the renewal of a lock.
type renewResponse struct {
	LockMillis uint32 `json:"lock_ms"`
}

// acknowledgeRoute returns the endpoint that applies action to the receipt in the request body.
//
// A worker either receives or acknowledges, so both use the same slots. If those are taken, the
// endpoint uses the slots of appends, so that waiting receives cannot keep a worker from finishing a job.
func (h *Handler) acknowledgeRoute(name string, action multiraftv1.AcknowledgeAction, parameters ...string) route {
	serve := func(w http.ResponseWriter, r *http.Request, q url.Values) {
		r.Body = bodybudget.Filter(r.Body, func(body io.ReadCloser) io.ReadCloser {
			return &jobShortener{ReadCloser: http.MaxBytesReader(w, body, jobBytesMax)}
		})

		body, ok := readDecodedBody(w, r)
		if !ok {
			return
		}

		receipt, err := parseReceipt(string(body))
		if err != nil {
			writeBadRequest(w, "%v", err)
			return
		}

		req := &multiraftv1.AcknowledgeRequest{Group: r.PathValue("queue"), Receipt: receipt, Action: action}
		req.Reason = strings.ToValidUTF8(q.Get("reason"), "\uFFFD")
		if q.Has("delay") {
			delay, err := units.ParseDuration(q.Get("delay"))
			if err != nil {
				writeBadRequest(w, "invalid parameter delay=%.100q: use a duration with a unit, such as 10m",
					q.Get("delay"))
				return
			}
			req.DelayMs = new(delay.Milliseconds())
		}

		resp, err := h.queueClient.Acknowledge(r.Context(), req)
		switch {
		case err != nil:
			writeError(w, r, err)
		case action == multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RENEW:
			writeJSON(w, renewResponse{resp.GetLockMs()})
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	}

	limited := runInSlot(h.receiveSemaphore, serve, limitConcurrency(h.appendSemaphore, serve))
	return route{"POST /v1/queues/{queue}/" + name, parameters, limited}
}

// pauseRoute returns the endpoint that stops or resumes the deliveries of a queue.
func (h *Handler) pauseRoute(name string, isPaused bool) route {
	serve := func(w http.ResponseWriter, r *http.Request, _ url.Values) {
		_, err := h.queueClient.AlterQueue(r.Context(), queuecontrol.NewPauseRequest(r.PathValue("queue"), isPaused))
		if err != nil {
			writeError(w, r, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}

	return route{"POST /v1/queues/{queue}/" + name, nil, limitConcurrency(h.appendSemaphore, serve)}
}

// serveRedrive appends a queue's dead letters to their topics.
func (h *Handler) serveRedrive(w http.ResponseWriter, r *http.Request, q url.Values) {
	force, err := parseBool(q, "force")
	if err != nil {
		writeBadRequest(w, "%v", err)
		return
	}

	total, err := queuecontrol.RedriveAll(r.PathValue("queue"), force,
		func(req *multiraftv1.RedriveDeadLettersRequest) (*multiraftv1.RedriveDeadLettersResponse, error) {
			return h.queueClient.RedriveDeadLetters(r.Context(), req)
		})
	if err != nil {
		writeError(w, r, err)
		return
	}
	writeJSON(w, queuecontrol.NewRedriveCounts(total))
}
