package node

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// Limits of the HTTP listener. Its connections use file descriptors that clients, peers and the
// store also need.
const (
	httpHeaderTimeout  = 5 * time.Second  // for the client to send the request header
	httpIdleTimeout    = 30 * time.Second // between two requests on a connection
	httpWriteTimeout   = 20 * time.Second // for the client to accept one write
	httpConnectionsMax = 128
)

// httpConnLimiter limits the number of open HTTP connections. Above the limit it closes the
// connection that has been idle longest, so that idle connections cannot lock out health probes.
type httpConnLimiter struct {
	mu sync.Mutex
	// The value of idleSeq when the connection became idle; 0 while it is active.
	open    map[net.Conn]uint64
	idleSeq uint64
}

// onStateChange is used as http.Server.ConnState.
func (h *httpConnLimiter) onStateChange(c net.Conn, s http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch s {
	case http.StateNew, http.StateIdle:
		h.idleSeq++
		h.open[c] = h.idleSeq
	case http.StateActive:
		h.open[c] = 0
	default:
		delete(h.open, c)
	}
	if len(h.open) <= httpConnectionsMax {
		return
	}
	var oldest net.Conn
	for c, since := range h.open {
		if since > 0 && (oldest == nil || since < h.open[oldest]) {
			oldest = c
		}
	}
	if oldest != nil {
		delete(h.open, oldest)
		closeImmediately(oldest)
	}
}

// deadlineWriter applies httpWriteTimeout to each write rather than to the whole response, because
// a response such as a CPU profile may take longer. Without a timeout, unread responses would
// accumulate in memory.
type deadlineWriter struct{ http.ResponseWriter }

func (p deadlineWriter) Write(b []byte) (int, error) {
	// If this fails, the write fails too.
	_ = http.NewResponseController(p.ResponseWriter).SetWriteDeadline(time.Now().Add(httpWriteTimeout))
	return p.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (p deadlineWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }
