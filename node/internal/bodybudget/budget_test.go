package bodybudget

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestBodiesShareBudget(t *testing.T) {
	const budgetBytes = 100_000
	var handler http.Handler
	var during func(*http.Request)
	var readErr error
	handler = Handler(budgetBytes, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, readErr = io.Copy(io.Discard, r.Body)
		if run := during; run != nil {
			during = nil
			run(r)
		}
	}))

	post := func(size int, want error) {
		t.Helper()
		handler.ServeHTTP(nil, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, size))))
		if !errors.Is(readErr, want) {
			t.Errorf("reading a body of %d bytes = %v, want %v", size, readErr, want)
		}
	}

	post(freeBytes+budgetBytes+1, ErrExhausted)
	during = func(r *http.Request) {
		post(freeBytes+1, ErrExhausted)
		if _, err := Count(r.Context(), io.NopCloser(bytes.NewReader([]byte{0}))).Read([]byte{0}); err != ErrExhausted {
			t.Errorf("reading a decompressed byte = %v, want %v", err, ErrExhausted)
		}
		post(freeBytes, nil)
	}
	post(freeBytes+budgetBytes, nil)
	post(freeBytes+budgetBytes, nil)
}

// pipeWriter is a response whose read deadline interrupts a pipe.
type pipeWriter struct {
	http.ResponseWriter
	net.Conn
}

func (pipeWriter) Write([]byte) (int, error) { return 0, nil }

func TestStalledUploadGivesWay(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		const size = 100_000
		results := make(chan error, 1)
		handler := Handler(size, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			results <- err
		}))
		post := func() { handler.ServeHTTP(nil, httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, size)))) }

		server, client := net.Pipe()
		go handler.ServeHTTP(pipeWriter{Conn: server}, httptest.NewRequest("POST", "/", server))
		if _, err := client.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}

		testkit.AdvanceClock(t, time.Millisecond)
		go post()
		if err := <-results; !errors.Is(err, ErrExhausted) {
			t.Errorf("upload beside a recent one = %v, want %v", err, ErrExhausted)
		}

		testkit.AdvanceClock(t, slowUploadAge)
		go post()
		if stalled, newer := <-results, <-results; !errors.Is(stalled, ErrExhausted) || newer != nil {
			t.Errorf("stalled and newer upload = %v and %v, want only the first to fail", stalled, newer)
		}
	})
}
