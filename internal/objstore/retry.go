package objstore

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
)

const (
	retryDelayMin = 100 * time.Millisecond
	retryDelayMax = 2 * time.Second
)

// Retrier repeats requests that fail with a temporary error. It adds to the few attempts that a
// provider's SDK makes.
type Retrier struct {
	// Timeout is how long a request is repeated. It is 0 for a caller with its own retries.
	Timeout time.Duration
	// StatusOf returns the HTTP status of an SDK's error, or 0 if there was no response.
	StatusOf func(error) int
}

// Do calls request until it succeeds, fails permanently, or r.Timeout has passed. The request must be
// idempotent. The error is that of the last complete attempt, unless ctx is canceled.
func (r Retrier) Do(ctx context.Context, request func() error) error {
	deadline := time.Now().Add(r.Timeout)
	err := request()

	for delay := retryDelayMin; r.isTemporary(err) && time.Now().Before(deadline); delay = min(2*delay, retryDelayMax) {
		ReportProgress(ctx) // otherwise a stall error could replace the error that names the cause
		previous := err
		if async.Sleep(ctx, delay/2+rand.N(delay/2)) {
			err = request()
		}

		switch {
		case err == nil:
		case errors.Is(ctx.Err(), context.Canceled):
			return ctx.Err()
		case ctx.Err() != nil:
			return previous
		}
	}
	return err
}

func (r Retrier) isTemporary(err error) bool {
	if err == nil {
		return false
	}

	switch status := r.StatusOf(err); status {
	case 0:
		return isBrokenConnection(err)
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported, http.StatusInsufficientStorage:
		return false
	default:
		return status >= http.StatusInternalServerError
	}
}

// isBrokenConnection excludes the network errors that result from a wrong endpoint or CA.
func isBrokenConnection(err error) bool {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		return !lookup.IsNotFound
	}

	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	if isUntrusted || errors.Is(err, http.ErrSchemeMismatch) || errors.Is(err, context.Canceled) {
		return false
	}

	_, isInRequest := errors.AsType[*url.Error](err)
	_, isInBody := errors.AsType[*net.OpError](err)
	return isInRequest || isInBody || errors.Is(err, io.ErrUnexpectedEOF)
}
