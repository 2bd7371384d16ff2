package oidc_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node/internal/oidc"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// No discovery loop runs, so only the sign-ins can find that the provider is back.
func TestSignInRetriesDiscovery(t *testing.T) {
	p := startProvider(t)
	signOn, err := oidc.New(oidc.Config{
		ConsoleURL: consoleURL, Issuer: p.URL, ClientID: clientID, ClientSecret: clientSecret,
	})
	testkit.Must(t, err)
	begin := func() error {
		return signOn.Begin(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/sign-in", nil), "/")
	}

	p.change(func() { p.isDown = true })
	began := time.Now()
	for range 50 {
		if begin() == nil {
			t.Fatal("Begin() = nil while the provider is down, want an error")
		}
	}

	p.change(func() {
		if limit := 1 + int(time.Since(began)/time.Second); p.requests < 1 || p.requests > limit {
			t.Errorf("50 sign-ins sent %d requests, want 1 to %d", p.requests, limit)
		}
		p.isDown = false
	})
	testkit.Eventually(t, "a sign-in begins", begin)
}
