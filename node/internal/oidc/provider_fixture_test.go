package oidc_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	audience     = "multiraftd"
	clientID     = "console"
	clientSecret = "the secret of the console"
)

type claims = map[string]any

// provider is an identity provider on loopback. It signs every browser in without a prompt.
type provider struct {
	*httptest.Server
	t *testing.T

	mu       sync.Mutex
	key      jose.JSONWebKey
	idToken  func(nonce string) string // issues the ID token of the next sign-in
	codes    map[string]url.Values
	isDown   bool
	requests int
}

func newKey(t *testing.T) jose.JSONWebKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	return jose.JSONWebKey{Key: key, KeyID: rand.Text()}
}

func startProvider(t *testing.T) *provider {
	p := &provider{t: t, key: newKey(t), codes: map[string]url.Values{}}
	p.Server = httptest.NewServer(p)
	t.Cleanup(p.Close)
	return p
}

func (p *provider) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.requests++
	var response any
	w.Header().Set("Content-Type", "application/json")
	switch {
	case p.isDown:
		w.WriteHeader(http.StatusBadGateway)
	case r.URL.Path == "/keys":
		response = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Public()}}
	case r.URL.Path == "/authorize":
		code, query := rand.Text(), r.URL.Query()
		p.codes[code] = query
		http.Redirect(w, r, query.Get("redirect_uri")+"?code="+code+"&state="+query.Get("state"), http.StatusFound)
	case r.URL.Path == "/token":
		request := p.codes[r.FormValue("code")]
		delete(p.codes, r.FormValue("code"))
		_, secret, _ := r.BasicAuth()
		if secret != url.QueryEscape(clientSecret) ||
			request.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
			w.WriteHeader(http.StatusBadRequest)
			response = claims{"error": "invalid_grant"}
			break
		}
		response = claims{"access_token": "unused", "id_token": p.idToken(request.Get("nonce"))}
	default:
		response = claims{"issuer": p.URL, "authorization_endpoint": p.URL + "/authorize", "token_endpoint": p.URL +
			"/token"}
	}

	if err := json.NewEncoder(w).Encode(response); err != nil {
		p.t.Log(err) // a node that stops cancels its request
	}
}

// sign returns a token for a member of payments, with the given changes.
func (p *provider) sign(key jose.JSONWebKey, changes ...claims) string {
	all := claims{
		"iss": p.URL, "aud": audience, "sub": "ada", "groups": []string{"payments"},
		"exp": time.Now().Add(time.Hour).Unix(),
	}
	for _, c := range changes {
		maps.Copy(all, c)
	}

	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	testkit.Must(p.t, err)
	token, err := jwt.Signed(signer).Claims(all).Serialize()
	testkit.Must(p.t, err)
	return token
}
