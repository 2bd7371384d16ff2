package node

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// Limits of the HTTP listener. They keep HTTP connections from using up the file descriptors that
// clients, peers and the store need.
const (
	httpHeaderTimeout = 5 * time.Second  // time limit for receiving the request header
	httpIdleTimeout   = 30 * time.Second // maximum idle time between two requests
	httpWriteTimeout  = 20 * time.Second // how long a write to the client may stay blocked
	// httpWriteBytesPerSecondMin is the rate at which a client can receive a response of any size.
	httpWriteBytesPerSecondMin = 32 << 10

	// The connection limit is a fraction of the open file limit, within these bounds. Applications
	// often start together, and each connects to the schema registry.
	httpConnectionsMin        = 128
	httpConnectionsMax        = 2048
	fileLimitToHTTPLimitRatio = 8
)

// httpConnLimiter limits the number of open HTTP connections. Above the limit it closes the
// connection that has been idle longest, so that idle connections cannot lock out health probes.
type httpConnLimiter struct {
	limit int

	mu sync.Mutex
	// idleSequenceByConn holds a sequence number for each open connection, or 0 while the
	// connection is active. Numbers are assigned in increasing order as connections become idle.
	// The connection with the lowest nonzero number has therefore been idle longest.
	idleSequenceByConn map[net.Conn]uint64
	lastIdleSequence   uint64
}

func httpConnectionLimit(openFilesMax uint64) int {
	return int(min(max(openFilesMax/fileLimitToHTTPLimitRatio, httpConnectionsMin), httpConnectionsMax))
}

// httpReceiveLimit leaves at least 80 connections for other requests, such as acknowledgements.
func httpReceiveLimit(openFilesMax uint64) int {
	connections := httpConnectionLimit(openFilesMax)
	return min(connections-80, connections*3/4)
}

func newHTTPConnLimiter(openFilesMax uint64) *httpConnLimiter {
	return &httpConnLimiter{limit: httpConnectionLimit(openFilesMax), idleSequenceByConn: map[net.Conn]uint64{}}
}

// onStateChange tracks a connection's state and enforces the connection limit. It is the
// http.Server.ConnState callback.
func (h *httpConnLimiter) onStateChange(c net.Conn, s http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()

	switch s {
	case http.StateNew, http.StateIdle:
		h.lastIdleSequence++
		h.idleSequenceByConn[c] = h.lastIdleSequence
	case http.StateActive:
		h.idleSequenceByConn[c] = 0
	default:
		delete(h.idleSequenceByConn, c)
	}

	if len(h.idleSequenceByConn) <= h.limit {
		return
	}

	var oldest net.Conn
	for c, since := range h.idleSequenceByConn {
		if since > 0 && (oldest == nil || since < h.idleSequenceByConn[oldest]) {
			oldest = c
		}
	}

	if oldest != nil {
		delete(h.idleSequenceByConn, oldest)
		closeImmediately(oldest)
	}
}

// perWriteDeadlineWriter applies httpWriteTimeout to each write of a response. The timeout keeps
// responses that a client does not read from accumulating in memory. It does not apply to the whole
// response, because one such as a CPU profile may take longer.
type perWriteDeadlineWriter struct{ http.ResponseWriter }

// Write sends b in parts, and each part adds a second to the time limit.
func (p perWriteDeadlineWriter) Write(b []byte) (written int, err error) {
	conn := http.NewResponseController(p.ResponseWriter)
	for deadline := time.Now().Add(httpWriteTimeout); ; {
		// The error is ignored: if the deadline cannot be set, the write below fails too.
		_ = conn.SetWriteDeadline(deadline)
		n, err := p.ResponseWriter.Write(b[written:min(len(b), written+httpWriteBytesPerSecondMin)])
		written += n
		if err != nil || written == len(b) {
			return written, err
		}

		deadline = time.Now().Add(min(time.Until(deadline)+time.Second, httpWriteTimeout))
	}
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (p perWriteDeadlineWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }
