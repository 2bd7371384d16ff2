package kafka_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// issuer signs tokens, and has its keys in a file.
type issuer struct {
	t      *testing.T
	signer jose.Signer
	keys   string
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "one"}}, nil)
	must(t, err)
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one"}}})
	must(t, err)
	file := filepath.Join(t.TempDir(), "keys.json")
	must(t, os.WriteFile(file, set, 0o600))
	return &issuer{t, signer, file}
}

// trusted has a node take the issuer's tokens.
func (i *issuer) trusted(cfg *node.Config) {
	cfg.OAuth.Keys, cfg.OAuth.Issuer, cfg.OAuth.Audience = i.keys, "issuer", "multiraftd"
}

func (i *issuer) token(user string, until time.Time) string {
	i.t.Helper()
	token, err := jwt.Signed(i.signer).Claims(jwt.Claims{Issuer: "issuer", Audience: jwt.Audience{"multiraftd"}, Subject: user, Expiry: jwt.NewNumericDate(until)}).Serialize()
	must(i.t, err)
	return token
}

func (i *issuer) as(user string, until time.Time) kgo.Opt {
	return kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) { return oauth.Auth{Token: i.token(user, until)}, nil }))
}

func TestClientsLogInByTokens(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	g := startGuarded(t, i.trusted)
	g.newTopic("t")
	g.newTopic("else")
	ada := rule("ada", acl.Write, acl.Topic, "t")
	g.change([]*multiraftv1.AccessRule{ada}, nil)
	cl := g.kafka(i.as("ada", time.Now().Add(time.Hour)))
	if err := cl.ProduceSync(g.ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Errorf("with a rule: %v", err)
	}
	if err := cl.ProduceSync(g.ctx, &kgo.Record{Topic: "else"}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("without one: %v", err)
	}
	for says, opt := range map[string]kgo.Opt{
		"the token has expired":  i.as("ada", time.Now().Add(-time.Second)),
		"signature is invalid":   newIssuer(t).as("ada", time.Now().Add(time.Hour)),
		"not a valid user name:": i.as("a:b", time.Now().Add(time.Hour)),
	} { // in any order
		if err := g.kafka(opt).Ping(g.ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) || !strings.Contains(err.Error(), "invalid_token") || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q, got %v", says, err)
		}
	}
}

// shows logs in by a token, and returns for how long that holds, or the code.
func (w *wire) shows(token string) (lifetime time.Duration, code int16) {
	w.t.Helper()
	shaken := kmsg.NewPtrSASLHandshakeResponse()
	shaken.Version = 1
	must(w.t, shaken.ReadFrom(w.ask(1, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})[4:]))
	must(w.t, kerr.ErrorForCode(shaken.ErrorCode))
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.Version = 1
	must(w.t, resp.ReadFrom(w.ask(2, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})[4:]))
	return time.Duration(resp.SessionLifetimeMillis) * time.Millisecond, resp.ErrorCode
}

// TestATokenThatExpiresEndsItsConnectionUnlessThereIsAnother has one connection that shows the next token in time, and one that does not.
func TestATokenThatExpiresEndsItsConnectionUnlessThereIsAnother(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	g := startGuarded(t, i.trusted)
	soon, later := time.Now().Add(3*time.Second), time.Now().Add(time.Hour)
	ends, stays, becomes := g.dial(g.Nodes[1].KafkaAddrs()[0]), g.dial(g.Nodes[1].KafkaAddrs()[0]), g.dial(g.Nodes[1].KafkaAddrs()[0])
	for _, w := range []*wire{ends, stays, becomes} {
		if lifetime, code := w.shows(i.token("ada", soon)); code != 0 || lifetime <= 0 || lifetime > 3*time.Second {
			t.Fatalf("it holds for %v, code %d", lifetime, code)
		}
	}
	if lifetime, code := stays.shows(i.token("ada", later)); code != 0 || lifetime < 50*time.Minute {
		t.Errorf("the next token holds for %v, code %d", lifetime, code)
	}
	if _, code := becomes.shows(i.token("eve", later)); code != kerr.SaslAuthenticationFailed.Code || !becomes.ends() {
		t.Errorf("somebody becomes another one on the same connection: code %d", code)
	}
	if !ends.ends() || time.Now().Before(soon.Truncate(time.Second)) {
		t.Error("an expired token is still good")
	}
	if got := stays.ask(3, &kmsg.ApiVersionsRequest{}); len(got) == 0 {
		t.Error("who has shown the next token is not answered")
	}
}
