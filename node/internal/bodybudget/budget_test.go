package bodybudget

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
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
