package tokens

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

func marshalKeySet(t testing.TB, keys ...jose.JSONWebKey) []byte {
	t.Helper()
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: keys})
	must(t, err)
	return text
}

func publicJWK(key crypto.Signer, id string) jose.JSONWebKey {
	return jose.JSONWebKey{Key: key.Public(), KeyID: id, Use: "sig"}
}

func signToken(t testing.TB, algorithm jose.SignatureAlgorithm, key any, id string, claims map[string]any) string {
	t.Helper()
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: jose.JSONWebKey{Key: key, KeyID: id}}, nil)
	must(t, err)
	token, err := jwt.Signed(s).Claims(claims).Serialize()
	must(t, err)
	return token
}

// validClaimsWith returns valid claims with the given changes applied. A nil value removes a claim.
func validClaimsWith(change map[string]any) map[string]any {
	all := map[string]any{
		"iss": "https://issuer",
		"aud": []string{"else", "multiraftd"},
		"sub": "ada",
		"exp": time.Now().Add(time.Hour).Unix(),
	}

	for name, value := range change { // claims are independent, so order does not matter
		all[name] = value
		if value == nil {
			delete(all, name)
		}
	}

	return all
}

func newChecker(t testing.TB, keySet []byte) *Checker {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys.json")
	must(t, os.WriteFile(file, keySet, 0o600))
	c, err := New(t.Context(), Config{
		Keys:     file,
		Issuer:   "https://issuer",
		Audience: "multiraftd",
		Logger:   slog.New(slog.DiscardHandler),
	})
	must(t, err)
	t.Cleanup(runReloadLoop(t, c))
	return c
}

func runReloadLoop(t testing.TB, c *Checker) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var loop sync.WaitGroup
	loop.Go(func() { c.RunKeyReloadLoop(ctx) })
	return func() {
		cancel()
		loop.Wait()
	}
}

func TestCheckVerifiesSignatureAndClaims(t *testing.T) {
	key := newKey(t)
	other := newKey(t)
	secret := []byte(strings.Repeat("secret", 6))
	c := newChecker(t, marshalKeySet(t, publicJWK(key, "one"), jose.JSONWebKey{Key: secret, KeyID: "shared"}))
	in := func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
	unsigned := "eyJhbGciOiJub25lIn0." +
		strings.Split(signToken(t, jose.ES256, key, "one", validClaimsWith(nil)), ".")[1] + "."

	for _, tt := range []struct{ token, user, says string }{
		{signToken(t, jose.ES256, key, "one", validClaimsWith(nil)), "ada", ""},
		{signToken(t, jose.ES256, key, "", validClaimsWith(map[string]any{"aud": "multiraftd"})), "ada", ""},
		{
			signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{
				"nbf": in(10 * time.Second),
				"iat": in(10 * time.Second),
			})),
			"ada",
			"",
		},
		{signToken(t, jose.ES256, other, "one", validClaimsWith(nil)), "", "signature is invalid"},
		{signToken(t, jose.ES256, other, "two", validClaimsWith(nil)), "", `signing key ID "two" is unknown`},
		{signToken(t, jose.HS256, secret, "shared", validClaimsWith(nil)), "", "signed with an asymmetric algorithm"},
		{unsigned, "", "signed with an asymmetric algorithm"},
		{"x.y.z", "", "not a JSON Web Token"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"iss": "https://issuer/"})), "",
			"does not match --oauth-issuer"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"iss": nil})), "",
			"does not match --oauth-issuer"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"aud": "else"})), "",
			"does not include the value of --oauth-audience"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"aud": nil})), "",
			"does not include the value of --oauth-audience"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"exp": nil})), "", "no expiration time"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"exp": in(-time.Second)})),
			"", "has expired"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"nbf": in(time.Minute)})), "",
			"not valid yet"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"sub": nil})), "",
			"no user name in claim sub"},
		{signToken(t, jose.ES256, key, "one", validClaimsWith(map[string]any{"sub": 7})), "", "cannot parse"},
	} {
		h, err := c.Check(tt.token)
		if (err == nil) != (tt.says == "") || h.User != tt.user ||
			err != nil && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tt.says)) {
			t.Errorf("Check(token) = user %q, %v, want user %q and ErrInvalid containing %q (nil if empty)",
				h.User, err, tt.user, tt.says)
		}
	}
}

func TestLoadKeysFromURL(t *testing.T) {
	right := marshalKeySet(t, publicJWK(newKey(t), "one"))
	for name, tt := range map[string]struct {
		answer func(http.ResponseWriter, *http.Request)
		fails  string
	}{
		"a set": {func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(right) }, ""},
		"a set with a byte order mark": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(append([]byte("\ufeff"), right...))
		}, ""},
		"a set that is too big": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(append(right, make([]byte, keySetBytesMax)...))
		}, "larger than"},
		"another page": {
			func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/else", http.StatusFound) },
			"302",
		},
		"an error": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
			"500"},
		"nothing of use": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte(`{"keys": [{"kty": "oct", "k": "AAAA"}]}`))
		}, "is a public signing key"},
	} { // cases are independent, so order does not matter
		server := httptest.NewServer(http.HandlerFunc(tt.answer))
		keys, err := Config{Keys: server.URL}.loadKeys(t.Context())
		server.Close()
		if tt.fails == "" && (err != nil || len(keys.keys) != 1) ||
			tt.fails != "" && (err == nil || !strings.Contains(err.Error(), tt.fails)) {
			t.Errorf("%s: loadKeys() = %v, %v, want an error containing %q (1 key if empty)",
				name, keys, err, tt.fails)
		}
	}
}

// A Checker must keep using the keys that it has loaded when a later reload fails with HTTP status
// 404.
func TestKeysKeptWhenReloadFails(t *testing.T) {
	key := newKey(t)
	var asked atomic.Int32
	again := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) > 1 {
			w.WriteHeader(http.StatusNotFound)
			close(again)
			return
		}
		_, _ = w.Write(marshalKeySet(t, publicJWK(key, "one")))
	}))
	defer server.Close()

	c, err := New(t.Context(), Config{
		Keys:     server.URL,
		Issuer:   "https://issuer",
		Audience: "multiraftd",
		Logger:   slog.New(slog.DiscardHandler),
	})
	must(t, err)

	token := signToken(t, jose.ES256, key, "one", validClaimsWith(nil))
	if _, err := c.Check(token); !errors.Is(err, ErrKeysNotLoaded) || c.ReadinessError() == nil {
		t.Errorf("Check() before loading keys = %v, want ErrKeysNotLoaded and a ReadinessError", err)
	}

	must(t, c.issuers[0].reloadKeys(t.Context()))
	stop := runReloadLoop(t, c)
	<-again
	stop()
	if h, err := c.Check(token); err != nil || h.User != "ada" {
		t.Errorf("Check() after a failed key reload = %v, %v, want user ada", h, err)
	}
}

func TestValidateRejectsUnsafeConfig(t *testing.T) {
	const url = "https://host/keys"
	missing := filepath.Join(t.TempDir(), "none")
	withExtra := func(name, issuer, groupsClaim string) Config {
		return Config{Keys: url, Issuer: "i", Audience: "a", ExtraIssuers: []Config{
			{Name: name, Keys: url, Issuer: issuer, Audience: "a", GroupsClaim: groupsClaim},
		}}
	}

	for want, c := range map[string]Config{
		"--oauth-keys is missing":             {Issuer: "i"},
		"--oauth-issuer is missing":           {Keys: url, Audience: "a"},
		"--oauth-audience is missing":         {Keys: url, Issuer: "i"},
		"or an https:// URL":                  {Keys: "http://host/keys", Issuer: "i", Audience: "a"},
		"no such file":                        {Keys: missing, Issuer: "i", Audience: "a"},
		"empty client ID":                     {Keys: url, Issuer: "i", ClientIDs: []string{"a", ""}},
		"cannot read --oauth-keys-ca":         {Keys: url, Issuer: "i", Audience: "a", KeysCA: missing},
		"cannot read --oauth-keys-token-file": {Keys: url, Issuer: "i", Audience: "a", KeysTokenFile: missing},
		"requires a first issuer":             {ExtraIssuers: []Config{{Name: "k8s"}}},
		"its own iss claim":                   withExtra("k8s", "i", "none"),
		`the name "a:b"`:                      withExtra("a:b", "j", "none"),
		`the name ""`:                         withExtra("", "j", "none"),
		"k8s.groups-claim in":                 withExtra("k8s", "j", ""),
	} { // cases are independent, so order does not matter
		var faults []string
		c.Validate(func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) })
		if len(faults) != 1 || !strings.Contains(faults[0], want) {
			t.Errorf("Validate() reported %q, want one error containing %q", faults, want)
		}
	}
}

func TestParseOAuthBearerMessage(t *testing.T) {
	for message, want := range map[string]string{
		"n,,\x01auth=Bearer a.b.c\x01\x01":                               "a.b.c for ",
		"n,a=ada,\x01host=h\x01port=9092\x01auth=Bearer a.b.c\x01\x01":   "a.b.c for ada",
		"n,a=a=2Cb=3D,\x01auth=bearer a.b.c\x01logicalCluster=x\x01\x01": "a.b.c for a,b=",
		"n,,\x01\x01":                     "",
		"":                                "",
		"n,,":                             "",
		"y,,\x01auth=Bearer x\x01\x01":    "",
		"n,b=x,\x01auth=Bearer x\x01\x01": "",
		"n,,\x01auth=Basic x\x01\x01":     "",
		"n,,\x01auth=Bearer x\x01":        "",
	} { // cases are independent, so order does not matter
		token, as, err := ParseOAuthBearer([]byte(message))
		if got := token + " for " + as; err == nil && got != want || err != nil && want != "" {
			t.Errorf("ParseOAuthBearer(%q) = %q, %v, want %q (an error if empty)", message, got, err, want)
		}
	}
}

func FuzzParseOAuthBearer(f *testing.F) {
	f.Add([]byte("n,,\x01auth=Bearer a.b.c\x01\x01"))
	f.Add([]byte("n,a=ada=2C,\x01host=h\x01auth=Bearer a.b.c\x01\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		decodetest.Bounded(t, len(b), 64, func() {
			if token, _, err := ParseOAuthBearer(b); err == nil && (token == "" || strings.Contains(token, "\x01")) {
				t.Errorf("ParseOAuthBearer(%q) = token %q, want a nonempty token without the 0x01 separator", b, token)
			}
		})
	})
}

// FuzzParseKeySet checks that any input yields either an error or a bounded number of public keys.
func FuzzParseKeySet(f *testing.F) {
	f.Add(marshalKeySet(f, publicJWK(newKey(f), "one")))
	f.Add([]byte(`{"keys": [{"kty": "oct", "k": "AAAA"}, {"kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kty": "OKP", "crv": "Ed25519", "x": "AA"}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		set, err := parseKeySet(b)
		if err != nil {
			return
		}
		if len(set.keys) == 0 || len(set.keys) > keysPerSetMax {
			t.Errorf("parseKeySet() = %d keys, want an error or 1 to %d keys", len(set.keys), keysPerSetMax)
		}

		for _, k := range set.keys {
			if !k.IsPublic() || !k.Valid() {
				t.Errorf("parseKeySet(%q) returned a non-public key, want only public keys", b)
			}
		}
	})
}
