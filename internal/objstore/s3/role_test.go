package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/awscredentials"
)

// mockAWS is one loopback server that acts as the object store and as the three AWS credential
// services: STS, the container endpoint and the instance metadata service. It issues the access
// keys key1, key2 and so on, each valid for an hour.
type mockAWS struct {
	*mockNetwork
	log            requestLog
	tokenFile      string
	clockMinutes   atomic.Int64 // the fake clock, in minutes
	issuedKeyCount atomic.Int64
	// credentialHandlerOverride, if set, handles all requests for credentials instead of the mock's
	// credential services.
	credentialHandlerOverride atomic.Pointer[http.HandlerFunc]
	expiredKey                atomic.Value
}

// newMockAWS starts a mock and points the AWS environment variables at it. The source parameter
// selects the credential service to use: "sts", "container" or "metadata".
func newMockAWS(t *testing.T, source string) *mockAWS {
	m := &mockAWS{tokenFile: filepath.Join(t.TempDir(), "token")}
	m.mockNetwork = newMockNetwork(t, httptest.NewServer(m))
	must(t, os.WriteFile(m.tokenFile, []byte("token1"), 0o600))
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}

	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", m.URL+"/")
	t.Setenv("AWS_ENDPOINT_URL_STS", m.URL+"/sts")
	if source != "metadata" {
		// Set the AWS_CONTAINER_* variables unless the test uses the instance metadata service. The
		// client prefers the container credential service whenever they are set.
		t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", m.URL+"/container")
		t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", m.tokenFile)
	}

	if source == "sts" {
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", m.tokenFile)
		t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/backup")
	}
	return m
}

func (m *mockAWS) now() time.Time { return time.Unix(1_800_000_000+60*m.clockMinutes.Load(), 0).UTC() }

func (m *mockAWS) open(c Config) (*Bucket, error) {
	c.URL, c.Endpoint = "s3://logs", m.URL
	return open(c, m.transport, m.now)
}

func (m *mockAWS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const rolesPath = "/latest/meta-data/iam/security-credentials/"
	issue := func(request, format string) {
		m.log.add(request)
		fmt.Fprintf(w, format, m.issuedKeyCount.Add(1), m.now().Add(time.Hour).Format(time.RFC3339))
	}
	const asJSON = `{"Code":"Success","AccessKeyId":"key%d","SecretAccessKey":"s","Token":"session","Expiration":%q}`

	switch path, override := r.URL.Path, m.credentialHandlerOverride.Load(); {
	case strings.HasPrefix(path, "/logs/"):
		m.log.add(accessKeyOf(r) + " " + r.Header.Get("X-Amz-Security-Token"))
		if accessKeyOf(r) == m.expiredKey.Load() {
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
	case override != nil:
		m.log.add("failure")
		(*override)(w, r)
	case path == "/latest/api/token":
		fmt.Fprint(w, "token1")
	case path == rolesPath:
		fmt.Fprint(w, "backup")
	case path == rolesPath+"backup":
		issue("metadata "+r.Header.Get("X-aws-ec2-metadata-token"), asJSON)
	case path == "/container":
		issue("container "+r.Header.Get("Authorization"), asJSON)
	case path == "/sts":
		issue("sts "+r.FormValue("WebIdentityToken"),
			`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>`+
				`<AccessKeyId>key%d</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>`+
				`</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	default:
		m.log.add("unexpected " + path)
	}
}

func TestIAMRoleCredentialsAreRenewed(t *testing.T) {
	for source, secondToken := range map[string]string{"sts": "token2", "container": "token2", "metadata": "token1"} {
		t.Run(source, func(t *testing.T) {
			m := newMockAWS(t, source)
			b, err := m.open(Config{UseRole: true})
			must(t, err)
			m.log.wantLines(t)

			putAt := func(minute int64, want ...string) {
				t.Helper()
				m.clockMinutes.Store(minute)
				must(t, putSmallFile(t, b))
				m.log.wantLines(t, want...)
			}

			putAt(0, source+" token1", "key1 session")
			putAt(40, "key1 session")
			must(t, os.WriteFile(m.tokenFile, []byte("token2"), 0o600))
			putAt(50, source+" "+secondToken, "key2 session")
			m.expiredKey.Store("key2")
			putAt(51, "key2 session", source+" "+secondToken, "key3 session")

			// Make the credential service fail. The client must keep using its current access key,
			// key3, until that key expires at minute 111 of the fake clock.
			m.credentialHandlerOverride.Store(new(http.HandlerFunc(http.NotFound)))
			putAt(105, "failure", "key3 session")
			putAt(105, "key3 session")
			m.clockMinutes.Store(111)

			if err := putSmallFile(t, b); err == nil ||
				!strings.Contains(err.Error(), "cannot obtain the credentials of an IAM role") {
				t.Errorf("Put() with expired credentials and a failing renewal = %v, want a \"cannot obtain the "+
					"credentials\" error", err)
			}

			m.credentialHandlerOverride.Store(nil)
			putAt(112, "failure", source+" "+secondToken, "key4 session")
		})
	}
}

func TestIAMRoleIsNotUsedByDefault(t *testing.T) {
	m := newMockAWS(t, "sts")
	if _, err := m.open(Config{}); err == nil || !strings.Contains(err.Error(), "--s3-role") {
		t.Errorf("open(no credentials) = %v, want an error suggesting --s3-role", err)
	}
	if _, err := m.open(Config{UseRole: true, CredentialsFile: "f"}); err == nil ||
		!strings.Contains(err.Error(), "cannot be combined") {
		t.Errorf("open(UseRole and CredentialsFile) = %v, want a \"cannot be combined\" error", err)
	}

	b, err := m.open(Config{AccessKey: "static", SecretKey: "s"})
	must(t, err)
	must(t, putSmallFile(t, b))
	m.log.wantLines(t, "static ")
}

func TestIAMRoleHonorsEC2MetadataDisabled(t *testing.T) {
	m := newMockAWS(t, "metadata")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "True")
	_, err := m.open(Config{UseRole: true})
	if err == nil || !strings.Contains(err.Error(), "AWS_EC2_METADATA_DISABLED") {
		t.Errorf("open(UseRole) = %v, want an error naming AWS_EC2_METADATA_DISABLED", err)
	}
}

func TestIAMRoleUsesProxyOnlyForSTS(t *testing.T) {
	for source, want := range map[string]bool{"sts": true, "container": false, "metadata": false} {
		t.Run(source, func(t *testing.T) {
			m := newMockAWS(t, source)
			var usesProxy atomic.Bool
			m.transport.Proxy = func(*http.Request) (*url.URL, error) {
				usesProxy.Store(true)
				return nil, nil
			}

			p, err := awscredentials.OpenRole("", m.transport, m.now)
			must(t, err)
			if _, err := awscredentials.CurrentKeys(p); err != nil || usesProxy.Load() != want {
				t.Errorf("CurrentKeys() = %v with proxy used = %v, want nil and %v", err, usesProxy.Load(), want)
			}
		})
	}
}

func TestIAMRoleErrorsNameTheCause(t *testing.T) {
	m := newMockAWS(t, "container")
	b, err := m.open(Config{UseRole: true})
	must(t, err)
	wantFailure := func(want string) {
		t.Helper()
		_, _, err := b.Get(t.Context(), "x")
		if err == nil || !strings.Contains(err.Error(), "from the container credentials endpoint") ||
			!strings.Contains(err.Error(), want) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Get() = %v, want a container credentials endpoint error containing %q, not fs.ErrNotExist",
				err, want)
		}
	}

	for want, handler := range map[string]http.HandlerFunc{
		"no access key": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"Expiration":"2099-01-01T00:00:00Z"}`)
		},
		"too large": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, strings.Repeat(" ", awscredentials.ResponseBytesMax+1))
		},
		"302": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) },
	} {
		m.credentialHandlerOverride.Store(&handler)
		wantFailure(want)
		m.log.wantLines(t, "failure")
	}

	must(t, os.Remove(m.tokenFile))
	wantFailure("no such file")
}
