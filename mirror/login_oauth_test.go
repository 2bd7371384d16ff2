package mirror

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const testTokenLifetime = 30 * time.Second

func writeTempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// withSourceFile is like withSource, for a source that a properties file describes.
func (c *testCluster) withSourceFile(properties string) *clusters.Pair {
	cfg, err := source.Load(writeTempFile(c.t, properties))
	testkit.Must(c.t, err)

	cfg.Dial = testkit.NetworkOf(c.t).Dial
	return c.withSourceConfig(cfg)
}

// identityProvider issues tokens to copierUser, on the test's network.
type identityProvider struct {
	url, keysPath string
	issued        atomic.Int64
	// outage replaces the token endpoint while it is set.
	outage atomic.Pointer[http.HandlerFunc]
}

func startIdentityProvider(t *testing.T) *identityProvider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	signer, err := jose.NewSigner(
		jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "one"}}, nil)
	testkit.Must(t, err)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one"}}})
	testkit.Must(t, err)

	p := &identityProvider{keysPath: writeTempFile(t, string(keys))}
	handler := func(w http.ResponseWriter, r *http.Request) {
		if outage := p.outage.Load(); outage != nil {
			(*outage)(w, r)
			return
		}
		if id, secret, _ := r.BasicAuth(); id != copierUser || secret != testPassword {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}

		token, err := jwt.Signed(signer).Claims(jwt.Claims{
			Issuer: "issuer", Audience: jwt.Audience{r.FormValue("scope")}, Subject: copierUser,
			IssuedAt: jwt.NewNumericDate(time.Now()), Expiry: jwt.NewNumericDate(time.Now().Add(testTokenLifetime)),
		}).Serialize()
		if err != nil {
			t.Errorf("sign a token: %v", err)
		}

		p.issued.Add(1)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q,"expires_in":%.0f}`, token, testTokenLifetime.Seconds())
	}

	listener, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
	testkit.Must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handler)}}
	server.Start()
	t.Cleanup(server.Close)

	p.url = server.URL
	return p
}

// withOAuthSource runs a test with a source that only a token's user may read.
func withOAuthSource(t *testing.T, test func(t *testing.T, p *identityProvider, old, here *testCluster, file string)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		p := startIdentityProvider(t)
		running := nodes.Start(t, 1, func(cfg *node.Config) {
			cfg.Authorization = true
			cfg.Admins = []string{"User:root", "User:" + copierUser}
			cfg.User, cfg.Password = "root", testPassword
			cfg.OAuth.Keys, cfg.OAuth.Issuer, cfg.OAuth.Audience = p.keysPath, "issuer", "kafka"
		})
		old := newTestCluster(t, running, client.Config{User: "root", Password: testPassword})
		old.createTopic("orders", 1)

		test(t, p, old, startNodeWith(t), fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.oauthbearer.token.endpoint.url=%s/token
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
    clientId="%s" clientSecret="%s" scope="kafka";
`, running.Configs[1].KafkaAddrs[0], p.url, copierUser, testPassword))
	})
}

func dropConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func TestOAuthCopyOutlastsTokensAndOutage(t *testing.T) {
	withOAuthSource(t, func(t *testing.T, p *identityProvider, old, here *testCluster, file string) {
		var log strings.Builder
		stop := here.followPair(here.withSourceFile(file), copier.Config{
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),

			Omissions: onlyRecords,
		})

		for range 3 {
			old.Produce("orders", "a")
			here.AwaitCopyOf(old, "orders")
			testkit.AdvanceClock(t, testTokenLifetime)
		}
		here.awaitNoProblem()
		if got := p.issued.Load(); got < 3 || got > 5 {
			t.Errorf("tokens issued in three lifetimes = %d, want 3 to 5", got)
		}

		p.outage.Store(new(http.HandlerFunc(dropConnection)))
		testkit.AdvanceClock(t, testTokenLifetime)
		old.Produce("orders", "b")
		here.awaitProblem("the token endpoint at 127.0.0.1")

		p.outage.Store(nil)
		here.AwaitCopyOf(old, "orders")
		here.awaitNoProblem()

		stop()
		const tokenPrefix = "eyJ"
		if text := log.String(); !strings.Contains(text, "token endpoint") ||
			strings.Contains(text, testPassword) || strings.Contains(text, tokenPrefix) {
			t.Errorf("log = %s, want the outage, and no secret or token", text)
		}
	})
}

func TestOAuthCheckReportsLoginFailures(t *testing.T) {
	withOAuthSource(t, func(t *testing.T, p *identityProvider, _, here *testCluster, file string) {
		check := func(file string) error {
			_, err := Check(t.Context(), here.withSourceFile(file), CheckConfig{})
			return err
		}

		wantErrorWith(t, check(strings.Replace(file, testPassword, "wrong", 1)), "HTTP status 401")
		wantErrorWith(t, check(strings.Replace(file, `scope="kafka"`, `scope="other"`, 1)), "audience")

		p.outage.Store(new(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			r.PostFormValue("") // the server notices a closed connection only after it has read the body
			<-r.Context().Done()
		})))
		wantErrorWith(t, check(file), "the token endpoint at 127.0.0.1")

		p.outage.Store(new(http.HandlerFunc(dropConnection)))
		wantErrorWith(t, check(file), "the token endpoint at 127.0.0.1")

		time.AfterFunc(3*time.Second, func() { p.outage.Store(nil) })
		testkit.Must(t, check(file))
	})
}
