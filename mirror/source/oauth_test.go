package source

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/oauth2"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	oauthFile = "bootstrap.servers=mock:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
	oauthJAAS = "sasl.jaas.config=" + kafkaOAuthPackage + "OAuthBearerLoginModule required \\\n  "
)

func mustParse(t *testing.T, file string) *Config {
	t.Helper()
	config, err := parseConfig([]byte(file))
	must(t, err)
	return config
}

// firstMessage returns the message with which a login to addr starts.
func firstMessage(t *testing.T, config *Config, addr string) (string, error) {
	_, message, err := config.newSASL().Authenticate(t.Context(), addr)
	return string(message), err
}

func wantBearer(t *testing.T, config *Config, want string) {
	t.Helper()
	if got, err := firstMessage(t, config, ""); err != nil || got != "n,,\x01auth=Bearer "+want+"\x01\x01" {
		t.Errorf("Authenticate() = %q, %v, want the token and extensions %q", got, err, want)
	}
}

func wantSafeError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("error = %v, want one with %q and without the secret", err, text)
	}
}

// echoRequest issues a token that consists of the request's credentials and parameters.
func echoRequest(w http.ResponseWriter, r *http.Request) {
	id, secret, _ := r.BasicAuth()
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token":"%s:%s:%s:%s:%s"}`, id, secret,
		r.PostFormValue("grant_type"), r.PostFormValue("scope"), r.PostFormValue("audience"))
}

func TestOAuthReadsEachClientsFile(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(echoRequest))
	defer server.Close()

	const plain, extensions = "id:a+b=:client_credentials:x y:", "\x01identityPoolId=p\x01logicalCluster=c"
	endpoint := tokenURLKey + "=" + server.URL + "/token\n"
	properties := endpoint + "sasl.oauthbearer.client.credentials.client.id=id\n" +
		"sasl.oauthbearer.client.credentials.client.secret=a+b=\nsasl.oauthbearer.scope=x y\n"

	for _, test := range []struct{ name, lines, want string }{
		{"Confluent", endpoint + loginHandlerKey + "=" + kafkaOAuthPackage +
			"secured.OAuthBearerLoginCallbackHandler\nsasl.login.connect.timeout.ms=15000\n" + oauthJAAS +
			"clientId='id' scope='x y'\\\n clientSecret='a+b=' extension_logicalCluster='c' " +
			"extension_identityPoolId='p';", plain + extensions},
		{"Kafka 4.1", properties + oauthJAAS + ";\nsasl.oauthbearer.jwt.retriever.class=" +
			kafkaOAuthPackage + "ClientCredentialsJwtRetriever", plain},
		{"URL encoding", properties + "sasl.oauthbearer.header.urlencode=TRUE", "id:a%2Bb%3D:client_credentials:x y:"},
		{"relocated class", properties + loginHandlerKey + "=kafkashaded." + kafkaOAuthPackage +
			"OAuthBearerLoginCallbackHandler", plain},
		{"Strimzi", loginHandlerKey + "=" + strimziHandler + "\n" + oauthJAAS + `oauth.client.id="id" ` +
			`oauth.client.secret="a+b=" oauth.scope="x y" oauth.audience="k" oauth.username.claim="name" ` +
			`oauth.sasl.extension.key="v" oauth.token.endpoint.uri="` + server.URL + `";`, plain + "k\x01key=v"},
		{"Strimzi with a token", oauthJAAS + `oauth.access.token="abc";`, "abc"},
		{"librdkafka", endpoint + "sasl.oauthbearer.method=OIDC\nsasl.oauthbearer.client.id=id\n" +
			"sasl.oauthbearer.client.secret=a+b= \nsasl.oauthbearer.scope=x y\n" +
			"sasl.oauthbearer.extensions=logicalCluster=c, identityPoolId=p", plain + extensions},
	} {
		t.Run(test.name, func(t *testing.T) {
			wantBearer(t, mustParse(t, oauthFile+test.lines), test.want)
			wantBearer(t, mustParse(t, "\ufeff"+strings.ReplaceAll(oauthFile+test.lines, "\n", "\r\n")), test.want)
		})
	}
}

func TestOAuthRereadsTokenFile(t *testing.T) {
	for _, format := range []string{
		tokenURLKey + "=file://%s", tokenURLKey + "=FILE:%s", oauthJAAS + `oauth.access.token.location="%s";`,
	} {
		path := writeFile(t, "\ufeffone\r\n")
		config := mustParse(t, oauthFile+fmt.Sprintf(format, path))
		wantBearer(t, config, "one")

		must(t, os.WriteFile(path, nil, 0o600))
		if _, err := firstMessage(t, config, ""); !kgo.IsRetryableBrokerErr(err) {
			t.Errorf("Authenticate() with an empty file = %v, want a retriable error", err)
		}

		must(t, os.WriteFile(path, []byte("two"), 0o600))
		wantBearer(t, config, "two")
	}
}

func TestOAuthErrorsNameTheOption(t *testing.T) {
	const client = oauthJAAS + "clientId=id clientSecret=hunter2 "
	base := oauthFile + tokenURLKey + "=http://127.0.0.1:1\n" + client + ";\n"
	mustParse(t, base)

	for _, test := range []struct{ lines, want string }{
		{tokenURLKey + "=", tokenURLKey},
		{tokenURLKey + "=https://id:hunter2@a/", tokenURLKey},
		{tokenURLKey + "=https://a/%hunter2", tokenURLKey},
		{tokenURLKey + "=https://a\\\nsasl.password=hunter2", tokenURLKey},
		{tokenURLKey + "=file://hunter2/token", tokenURLKey},
		{client + "scope=a hunter2=x;", "after an unquoted secret"},
		{oauthJAAS + "clientId=a clientSecret='b' scpoe=x;", "scpoe is not supported"},
		{tokenURLKey + "=file:///token", "clientId is not supported"},
		{"sasl.jaas.config=\n" + tokenURLKey + "=file://" + writeFile(t, `{"a":"hunter2"}`), "not a bearer token"},
		{loginHandlerKey + "=com.example.Handler", loginHandlerKey},
		{"sasl.oauthbearer.jwt.retriever.class=" + kafkaOAuthPackage + "JwtBearerJwtRetriever", "retriever.class"},
		{"sasl.oauthbearer.assertion.file=hunter2", "sasl.oauthbearer.assertion.file"},
		{"sasl.oauthbearer.client.secret=other", "clientSecret conflicts with sasl.oauthbearer.client.secret"},
		{"sasl.oauthbearer.extensions=hunter2", "sasl.oauthbearer.extensions"},
		{"sasl.login.read.timeout.ms=0", "sasl.login.read.timeout.ms"},
		{"sasl.login.refresh.window.factor=0.5", "sasl.login.refresh.window.factor"},
		{"sasl.password=hunter2", "sasl.password"},
		{"sasl.mechanism=PLAIN", "is unused"},
		{jaasLine + "username=u password=hunter2;", "use OAuthBearerLoginModule"},
		{oauthJAAS + "clientId=id;", "secret is missing"},
		{oauthJAAS + "oauth.refresh.token=hunter2;", "oauth.refresh.token"},
		{oauthJAAS + "unsecuredLoginStringClaim_sub=a;", "unsecuredLoginStringClaim_sub"},
		{client + "extension_auth=hunter2;", "extension auth"},
		{client + "oauth.ssl.crl=a;", "ssl.crl"},
		{client + `ssl.truststore.location="` + writeFile(t, selfSigned(t)) + `";`, "use an https URL"},
	} {
		_, err := parseConfig([]byte(base + test.lines))
		wantSafeError(t, err, test.want)
	}
}

func TestOAuthTrustsOnlyTheEndpointsCA(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(echoRequest))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()

	ca := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	file := oauthFile + tokenURLKey + "=" + server.URL + "\n" + oauthJAAS + "clientId=a clientSecret=b "
	for _, option := range []string{"ssl.truststore", "oauth.ssl.truststore", "\nhttps.ca"} {
		wantBearer(t, mustParse(t, file+option+".location="+ca), "a:b:client_credentials::")
	}

	_, err := firstMessage(t, mustParse(t, file+"\nssl.truststore.location="+ca), "")
	wantSafeError(t, err, "add the option ssl.truststore.location to sasl.jaas.config")
}

func TestOAuthEndpointErrorsOmitSecrets(t *testing.T) {
	respond := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}
	}
	hang := func(_ http.ResponseWriter, r *http.Request) {
		r.PostFormValue("") // the server notices a closed connection only after it has read the body
		<-r.Context().Done()
	}

	for _, test := range []struct {
		handler     http.HandlerFunc // nil refuses the connection
		want        string
		isRetriable bool
	}{
		{respond(401, `{"error":"invalid_client","error_description":"hunter2"}`), "401 (invalid_client)", false},
		{respond(400, `{"error":"hunter2"}`), "status 400", false},
		{respond(307, ""), "status 307", false},
		{respond(200, `{"id_token":"hunter2"}`), "missing access_token", false},
		{respond(429, "hunter2"), "status 429", true},
		{respond(503, "hunter2"), "status 503", true},
		{hang, "timeout awaiting response headers", true},
		{nil, "refused", true},
	} {
		server := httptest.NewServer(test.handler)
		file := oauthFile + tokenURLKey + "=" + server.URL + "/?key=hunter2\n" +
			oauthJAAS + "clientId=a clientSecret=hunter2;"
		if strings.Contains(test.want, "timeout") {
			file += "\nsasl.login.read.timeout.ms=1"
		}

		config := mustParse(t, file)
		if test.handler == nil {
			config.Dial = func(context.Context, string) (net.Conn, error) {
				return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", errors.New("refused"))}
			}
		}

		_, err := firstMessage(t, config, "")
		server.Close()
		wantSafeError(t, err, test.want)
		if got := kgo.IsRetryableBrokerErr(err); got != test.isRetriable {
			t.Errorf("IsRetryableBrokerErr(%v) = %t, want %t", err, got, test.isRetriable)
		}
	}
}

func TestTokenCacheRenewsBeforeExpiry(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		var requests int
		var lifetime time.Duration // 0 stands for an outage
		cache := newTokenCache(func(context.Context) (*oauth2.Token, error) {
			requests++
			if lifetime == 0 {
				return nil, errors.New("down")
			}
			return &oauth2.Token{AccessToken: fmt.Sprint(requests), Expiry: time.Now().Add(lifetime)}, nil
		})

		for i, step := range []struct {
			waitSeconds, lifetimeSeconds int
			want                         string
		}{
			{0, 100, "1 <nil>"}, {79, 100, "1 <nil>"}, {1, 100, "2 <nil>"},
			{90, 0, "2 <nil>"}, {10, 0, " down"}, {0, 100, " down"},
			{1, 3600, "5 <nil>"}, {299, 3600, "5 <nil>"}, {1, 3600, "6 <nil>"},
		} {
			testkit.AdvanceClock(t, time.Duration(step.waitSeconds)*time.Second)
			lifetime = time.Duration(step.lifetimeSeconds) * time.Second
			if token, err := cache.token(t.Context()); fmt.Sprint(token, " ", err) != step.want {
				t.Fatalf("step %d: token() = %q, %v, want %q", i, token, err, step.want)
			}
		}
	})
}
