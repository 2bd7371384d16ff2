package objectstore

import (
	"bytes"
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// fault is something that goes wrong with one request.
type fault string

const (
	noFault       fault = ""
	lostRequest   fault = "lost request"
	lostResponse  fault = "lost response"
	cutResponse   fault = "cut response"
	lateWrite     fault = "late write"
	throttling    fault = "throttling"
	lateManifest  fault = "late manifest"
	appliedLate   fault = "late manifest applied"
	throttleBurst       = 20 // more requests than the S3 client repeats by itself
)

// faultProxy forwards the requests of backup runs to an object store. Requests are concurrent, so the
// seed fixes the sequence of faults, but not the requests that they hit.
type faultProxy struct {
	t         *testing.T
	host      string
	transport *http.Transport

	mu        sync.Mutex
	random    *rand.Rand
	throttled int // requests left in the current burst
	late      []*heldRequest
	counts    map[fault]int
}

type heldRequest struct {
	*http.Request
	body []byte
}

func (r *heldRequest) isManifestWrite() bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/manifest.json")
}

// proxiedRun is the view of one backup run on a faultProxy.
type proxiedRun struct {
	*faultProxy
	stop context.CancelFunc
	// The run is stopped at its request or its write of the manifest with this number, unless that is 0.
	// On Ceph, only the second write can succeed.
	stopAt, stopAtManifest int
	// A killed run gets no further requests through, so it cannot clean up.
	isKill bool

	requests, manifestWrites int
	isStopped                bool
}

func (r *proxiedRun) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(req.Body)
	if err != nil {
		return // the client has left
	}

	f, resp, content := r.handle(&heldRequest{req.Clone(context.Background()), body})
	if resp == nil {
		panic(http.ErrAbortHandler)
	}
	if f == cutResponse {
		content = content[:len(content)/2]
		defer panic(http.ErrAbortHandler)
	}

	// r.mu must not be held here. A merge uploads while it is still downloading a large file.
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	_, _ = w.Write(content)                   // the client may have left
	_ = http.NewResponseController(w).Flush() // likewise
}

// handle returns the response for the client, or nil if the connection is to break.
func (r *proxiedRun) handle(req *heldRequest) (fault, *http.Response, []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.isStopped && r.isKill {
		return noFault, &http.Response{StatusCode: http.StatusForbidden}, nil
	}
	if r.random.IntN(6) == 0 {
		r.applyLateWrite()
	}

	f := r.chooseFault(req)
	r.counts[f]++
	switch f {
	case throttling:
		status := []int{http.StatusServiceUnavailable, http.StatusInternalServerError, http.StatusTooManyRequests}
		return f, &http.Response{StatusCode: status[r.random.IntN(len(status))]}, nil
	case lateWrite, lateManifest:
		r.late = append(r.late, req)
		return f, nil, nil
	case lostRequest:
		return f, nil, nil
	}

	resp, content := r.forward(req)
	if f == lostResponse {
		return f, nil, nil
	}
	return f, resp, content
}

func (r *proxiedRun) chooseFault(req *heldRequest) fault {
	late := lostRequest
	if req.isManifestWrite() {
		late = lateManifest
		r.manifestWrites++
	} else if req.Method == http.MethodPut {
		late = lateWrite
	}

	r.requests++
	if !r.isStopped && (r.requests == r.stopAt || req.isManifestWrite() && r.manifestWrites == r.stopAtManifest) {
		r.isStopped = true
		r.stop()
		return []fault{late, late, lostResponse}[r.random.IntN(3)]
	}

	if r.throttled == 0 && r.random.IntN(60) == 0 {
		r.throttled = throttleBurst
	}
	if r.throttled > 0 {
		r.throttled--
		return throttling
	}

	if r.random.IntN(8) > 0 && (!req.isManifestWrite() || r.random.IntN(2) > 0) {
		return noFault
	}
	return []fault{lostRequest, lostResponse, cutResponse, late}[r.random.IntN(4)]
}

// applyLateWrite forwards the oldest write that the proxy has held back, if there is one.
func (p *faultProxy) applyLateWrite() {
	if len(p.late) == 0 {
		return
	}

	req := p.late[0]
	p.late = p.late[1:]
	if resp, _ := p.forward(req); req.isManifestWrite() && resp.StatusCode == http.StatusOK {
		p.counts[appliedLate]++
	}
}

// forward keeps the Host header, which the signature covers.
func (p *faultProxy) forward(req *heldRequest) (*http.Response, []byte) {
	req.URL.Scheme, req.URL.Host, req.RequestURI = "http", p.host, ""
	req.Body = http.NoBody
	if len(req.body) > 0 {
		req.Body = io.NopCloser(bytes.NewReader(req.body))
	}

	began := time.Now()
	resp, err := p.transport.RoundTrip(req.Request)
	if err != nil {
		p.t.Logf("%s %s: %v", req.Method, req.URL, err) // a store may reject an upload without reading it
		return &http.Response{StatusCode: http.StatusBadGateway}, nil
	}
	defer resp.Body.Close()

	content, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Errorf("read the response to %s %s: %v", req.Method, req.URL, err)
	}
	if took := time.Since(began); resp.StatusCode >= http.StatusInternalServerError || took > 5*time.Second {
		p.t.Logf("%s %s: %s after %v: %.300s", req.Method, req.URL, resp.Status, took, content)
	}
	return resp, content
}
