package node

import "net/http"

// serveMeteredRegistry serves a request to the schema registry within the client's request quota, and
// records its load.
func (p *httpHandlers) serveMeteredRegistry(w http.ResponseWriter, r *http.Request) {
	if p.broker.AwaitRequestQuota(r.Context()) != nil {
		panic(http.ErrAbortHandler) // the client is gone, or should try another node
	}

	counted := &countingResponseWriter{ResponseWriter: w}
	p.schemaRegistry.ServeHTTP(counted, r)

	// A request that was rejected for its size has not been read.
	var bytesIn int
	if counted.status < http.StatusBadRequest {
		bytesIn = int(min(max(0, r.ContentLength), registryBodyCountedBytesMax))
	}
	p.broker.RecordRequest(r.Context(), "SchemaRegistry", bytesIn, counted.bytes,
		counted.status >= http.StatusBadRequest)
}

// registryBodyCountedBytesMax bounds a length that a client declares, because a route may ignore the body.
const registryBodyCountedBytesMax = 16 << 20

// countingResponseWriter records the status and the size of a response.
type countingResponseWriter struct {
	http.ResponseWriter
	status, bytes int
}

// WriteHeader implements http.ResponseWriter.
func (w *countingResponseWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *countingResponseWriter) Write(b []byte) (int, error) {
	w.bytes += len(b)
	return w.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController set deadlines.
func (w *countingResponseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
