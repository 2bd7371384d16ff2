package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/node/internal/bodybudget"
)

// readDecodedBody returns the request body, decompressed according to its Content-Encoding. On
// failure it writes the error response.
func readDecodedBody(w http.ResponseWriter, r *http.Request) (body []byte, ok bool) {
	isGzip, err := parseContentEncoding(strings.Join(r.Header.Values("Content-Encoding"), ","))
	if err != nil {
		w.Header().Set("Accept-Encoding", "gzip")
		http.Error(w, err.Error(), http.StatusUnsupportedMediaType)
		return nil, false
	}

	body, err = readBody(w, r, uploadTimeout)
	if err == nil && isGzip {
		body, err = gunzip(r.Context(), body, bodyBytesMax)
	}

	var tooLong *http.MaxBytesError
	switch {
	case errors.As(err, &tooLong):
		http.Error(w, "the request body exceeds the limit of 8 MiB, as sent or after decompression; "+
			"send the records in several requests", http.StatusRequestEntityTooLarge)
	case errors.Is(err, bodybudget.ErrExhausted):
		Reject(w, r, bodybudget.ErrExhausted.Error()+"; nothing was stored", http.StatusTooManyRequests)
	case errors.Is(err, os.ErrDeadlineExceeded):
		http.Error(w, "the request body did not arrive in time; nothing was stored", http.StatusRequestTimeout)
	case err != nil:
		writeBadRequest(w, "cannot read the request body: %v; nothing was stored", err)
	}

	return body, err == nil
}

// parseContentEncoding reports whether a Content-Encoding header declares gzip. It returns an error
// for any other encoding, so that encoded bytes are never stored as if they were the value.
func parseContentEncoding(header string) (isGzip bool, err error) {
	for coding := range strings.SplitSeq(strings.ToLower(header), ",") {
		switch strings.TrimSpace(coding) {
		case "", "identity", "utf-8", "utf8": // some clients put the character set in this header
			continue
		case "gzip", "x-gzip":
			if !isGzip {
				isGzip = true
				continue
			}
		}

		return false, fmt.Errorf("unsupported Content-Encoding %.100q: send the body uncompressed, "+
			"or compressed once with gzip; nothing was stored", header)
	}
	return isGzip, nil
}

// gunzip decompresses a body. It stops with an *http.MaxBytesError once the result exceeds bytesMax.
func gunzip(ctx context.Context, compressed []byte, bytesMax int64) (body []byte, err error) {
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err == nil {
		body, err = io.ReadAll(http.MaxBytesReader(nil, bodybudget.Count(ctx, r), bytesMax))
	}
	if err != nil {
		return nil, fmt.Errorf("invalid gzip data: %w", err)
	}
	return body, nil
}

// uploadTimeout is the time limit for receiving a request body, which grows as the body arrives.
// Without a limit, a stalled upload would hold one of the concurrentAppendsMax slots forever.
const uploadTimeout = 30 * time.Second

// readBody reads a request body of at most bodyBytesMax bytes. The result is never nil, which would
// store an empty body as a null value.
func readBody(w http.ResponseWriter, r *http.Request, timeout time.Duration) ([]byte, error) {
	return bodybudget.ReadAll(w, r.Body, bodyBytesMax, timeout)
}
