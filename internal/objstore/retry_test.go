package objstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

type statusError int

func (e statusError) Error() string { return fmt.Sprint("status ", int(e)) }

func newRetrier(timeout time.Duration) Retrier {
	return Retrier{Timeout: timeout, StatusOf: func(err error) int {
		status, _ := errors.AsType[statusError](err)
		return int(status)
	}}
}

func TestRetrierRepeatsOnlyTemporaryErrors(t *testing.T) {
	inRequest := func(err error) error { return &url.Error{Err: err} }
	for failure, isTemporary := range map[error]bool{
		statusError(503): true, statusError(500): true, statusError(429): true, io.ErrUnexpectedEOF: true,
		inRequest(syscall.ECONNREFUSED): true, &net.OpError{Err: syscall.ECONNRESET}: true,
		statusError(403): false, statusError(404): false, statusError(412): false, statusError(501): false,
		statusError(507): false, ErrChanged: false, io.EOF: false,
		inRequest(&net.DNSError{IsNotFound: true}):                           false,
		inRequest(&tls.CertificateVerificationError{Err: errors.New("bad")}): false,
	} {
		for _, timeout := range []time.Duration{0, time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				began, want := time.Now(), time.Duration(0)
				if isTemporary {
					want = timeout
				}

				err := newRetrier(timeout).Do(t.Context(), func() error { return failure })
				if took := time.Since(began); !errors.Is(err, failure) || took < want || took > want+want/20 {
					t.Errorf("Do(%v) = %v after %v, want that error after %v", failure, err, took, want)
				}
			})
		}
	}
}

func TestRetrierEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := func() error { return statusError(503) }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := newRetrier(time.Hour).Do(ctx, busy); !errors.Is(err, statusError(503)) {
			t.Errorf("Do() past the deadline = %v, want the store's error", err)
		}

		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if err := newRetrier(time.Hour).Do(ctx, busy); !errors.Is(err, context.Canceled) {
			t.Errorf("Do() after cancel = %v, want context.Canceled", err)
		}
	})
}

func TestRetrierReportsEachRetryAsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts, reports := 0, 0
		ctx := WithProgress(t.Context(), func() { reports++ })
		err := newRetrier(time.Minute).Do(ctx, func() error {
			attempts++
			return statusError(503)
		})
		if err == nil || attempts < 2 || reports != attempts-1 {
			t.Errorf("Do() = %v after %d attempts and %d reports, want a report per retry", err, attempts, reports)
		}
	})
}
