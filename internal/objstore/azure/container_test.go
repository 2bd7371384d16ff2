package azure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

const (
	testURL = "azure://account/logs/prod"
	// secret is valid as an account key and as a signature.
	secret  = "SECRETSECRET"
	testSAS = "sv=2022-11-02&sp=rwdl&sig=" + secret
)

// openMock returns a Container whose transport reaches only a server with the given handler. configure
// receives the server's URL.
func openMock(t *testing.T, configure func(c *Config, serverURL string), handler http.HandlerFunc) *Container {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)

	transport := server.Client().Transport.(*http.Transport)
	transport.DialContext = func(ctx context.Context, network, to string) (net.Conn, error) {
		if to != server.Listener.Addr().String() {
			t.Errorf("the client dialed %s, want only the mock server", to)
			return nil, errors.New("not the mock server")
		}
		return new(net.Dialer).DialContext(ctx, network, to)
	}

	config := Config{URL: testURL, Endpoint: server.URL}
	configure(&config, server.URL)
	c, err := open(config, transport)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func withSAS(c *Config, _ string) { c.SASToken = "?" + testSAS }

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOpenRejectsConfigWithoutShowingSecrets(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		config Config
		want   string
	}{
		{Config{URL: testURL + "?" + testSAS}, "cannot contain credentials"},
		{Config{URL: "azure://account:" + secret + "@logs/x"}, "azure://ACCOUNT/CONTAINER/PATH"},
		{Config{URL: "azure://account"}, "azure://ACCOUNT/CONTAINER/PATH"},
		{Config{URL: testURL + "/../x"}, "must not contain"},
		{Config{URL: testURL, Endpoint: "https://store.test/?" + testSAS}, "without credentials"},
		{Config{URL: testURL}, "0 are set"},
		{Config{URL: testURL, AccountKey: secret, SASToken: testSAS}, "2 are set"},
		{Config{URL: testURL, AccountKey: "AccountName=a;AccountKey=" + secret}, "not base64"},
		{Config{URL: testURL, SASToken: "https://store.test/?sp=r&" + testSAS}, "without the URL"},
		{Config{URL: testURL, AccountKey: secret, AccessTier: "Archive"}, "Hot, Cool or Cold"},
		{Config{URL: testURL, WorkloadIdentity: &WorkloadIdentity{}}, "AZURE_FEDERATED_TOKEN_FILE"},
	} {
		_, err := Open(tt.config)
		if text := fmt.Sprint(err); !strings.Contains(text, tt.want) || strings.Contains(text, secret) {
			t.Errorf("Open(%+v) = %v, want an error with %q and no secret", tt.config, err, tt.want)
		}
	}
}

// A node treats fs.ErrNotExist and io.EOF as lost records, so no other failure may match them.
func TestReadRangeClassifiesErrorsAndHidesSAS(t *testing.T) {
	t.Parallel()
	c := openMock(t, withSAS, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("sig") != secret {
			t.Errorf("the request %s lacks the SAS token", r.URL)
		}

		switch name := filepath.Base(r.URL.Path); name {
		case "closed":
			panic(http.ErrAbortHandler)
		case "cut", "short":
			w.Header().Set("Content-Range", "bytes 2-5/6")
			w.Header().Set("Content-Length", map[string]string{"cut": "4", "short": "1"}[name])
			w.WriteHeader(http.StatusPartialContent)
			fmt.Fprint(w, "x")
		case "whole":
			fmt.Fprint(w, "012345")
		default:
			w.Header().Set("x-ms-error-code", name)
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, r.URL)
		}
	})

	for name, want := range map[string]string{
		"BlobNotFound": "does not exist in " + testURL, "ContainerNotFound": "container logs does not exist",
		"AuthenticationFailed": "SAS token's expiry", "closed": "is unreachable", "cut": "interrupted",
		"short": "EOF", "whole": "does not support range requests",
	} {
		_, err := c.ReadRange(t.Context(), name, 2, 4)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, secret) ||
			errors.Is(err, fs.ErrNotExist) != (name == "BlobNotFound") || errors.Is(err, io.EOF) != (name == "short") {
			t.Errorf("ReadRange(%s) = %v, want %q, the right kind of error and no secret", name, err, want)
		}
	}
}

func TestUploadsFollowCredentialsFileAndAccessTier(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "credentials")
	writeFile(t, file, secret+"\n")

	requests := make(chan string, 1)
	c := openMock(t, func(c *Config, _ string) { c.CredentialsFile, c.AccessTier = file, "cool" },
		func(w http.ResponseWriter, r *http.Request) {
			if _, err := io.Copy(io.Discard, r.Body); err != nil || r.Header.Get("Content-MD5") == "" {
				t.Errorf("the upload has the error %v and the headers %v, want a Content-MD5", err, r.Header)
			}
			signer, _, _ := strings.Cut(r.Header.Get("Authorization"), ":")
			requests <- signer + r.URL.Query().Get("sig") + "," + r.Header.Get("x-ms-access-tier")
			w.WriteHeader(http.StatusCreated)
		})

	for _, tt := range []struct {
		content, want string
		bytes         int
	}{
		{secret, "SharedKey account,", 1},
		{testSAS, secret + ",Cool", accessTierBytesMin},
		{"", secret + ",", 1}, // the previous token still applies
	} {
		writeFile(t, file, tt.content)
		if err := c.PutObject(t.Context(), "x", make([]byte, tt.bytes)); err != nil {
			t.Fatal(err)
		}
		if got := <-requests; got != tt.want {
			t.Errorf("PutObject() with the file %q sent %q, want %q", tt.content, got, tt.want)
		}
	}
}

// A missing credentials file must not look like a missing blob.
func TestRejectionNamesUnusableCredentialsFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "credentials")
	writeFile(t, file, testSAS)

	c := openMock(t, func(c *Config, _ string) { c.CredentialsFile = file },
		func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("x-ms-error-code", "AuthenticationFailed")
			w.WriteHeader(http.StatusForbidden)
		})

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	err := c.PutObject(t.Context(), "x", nil)
	if err == nil || !strings.Contains(err.Error(), file) || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("PutObject() without the file = %v, want a rejection that names the file", err)
	}

	writeFile(t, file, testSAS)
	if err = c.PutObject(t.Context(), "x", nil); err == nil || strings.Contains(err.Error(), file) {
		t.Errorf("PutObject() with the file = %v, want a rejection that does not name the file", err)
	}
}

func TestListFollowsPagesAndSkipsDirectories(t *testing.T) {
	t.Parallel()
	c := openMock(t, withSAS, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "<EnumerationResults><Blobs>", map[string]string{
			"": "<Blob><Name>prod/1/0</Name><Metadata><hdi_isfolder>true</hdi_isfolder></Metadata></Blob>" +
				"<Blob><Name>prod/1/0/a</Name></Blob></Blobs><NextMarker>2</NextMarker>",
			"2": "<Blob><Name>prod/1/0/b</Name></Blob></Blobs>",
		}[r.URL.Query().Get("marker")], "</EnumerationResults>")
	})

	var names []string
	err := c.ListPrefix(t.Context(), "1/", func(name string) error {
		names = append(names, name)
		return nil
	})
	if want := []string{"1/0/a", "1/0/b"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("ListPrefix() = %q, %v, want %q", names, err, want)
	}
}

func TestWorkloadIdentityExchangesFederatedToken(t *testing.T) {
	// Either variable would make the SDK look for a regional authority.
	t.Setenv("AZURE_REGIONAL_AUTHORITY_NAME", "")
	t.Setenv("MSAL_FORCE_REGION", "")
	const federatedToken = "eyJhbGciOiJub25lIn0.e30." + secret
	file := filepath.Join(t.TempDir(), "token")

	var isTrusted atomic.Bool
	c := openMock(t, func(c *Config, serverURL string) {
		c.WorkloadIdentity = &WorkloadIdentity{
			TenantID: "tenant", ClientID: "client", TokenFile: file, AuthorityHost: serverURL,
		}
	}, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/tenant/v2.0/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"token_endpoint":"%s/token","authorization_endpoint":"%[1]s/auth","issuer":"%[1]s/v2.0"}`,
				"https://"+r.Host+"/tenant")
		case "/tenant/token":
			if !isTrusted.Load() || r.FormValue("client_assertion") != federatedToken ||
				r.FormValue("client_id") != "client" || !strings.Contains(r.FormValue("scope"), "storage.azure.com") {
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprintf(w, `{"error":"invalid_client","error_description":"no match for %s"}`, federatedToken)
				return
			}
			fmt.Fprint(w, `{"access_token":"access","expires_in":3600,"token_type":"Bearer"}`)
		default:
			if got := r.Header.Get("Authorization"); got != "Bearer access" {
				t.Errorf("the request for %s has the authorization %q, want the access token", r.URL, got)
			}
			w.WriteHeader(http.StatusAccepted)
		}
	})

	if err := c.Remove(t.Context(), "x"); !strings.Contains(fmt.Sprint(err), "workload identity") {
		t.Errorf("Remove() without a token file = %v, want an error about the workload identity", err)
	}

	writeFile(t, file, federatedToken)
	text := fmt.Sprint(c.Remove(t.Context(), "x"))
	if !strings.Contains(text, "no match") || strings.Contains(text, secret) {
		t.Errorf("Remove() with an untrusted token = %s, want the authority's reason without the token", text)
	}

	isTrusted.Store(true)
	if err := c.Remove(t.Context(), "x"); err != nil {
		t.Errorf("Remove() with a trusted token = %v, want nil", err)
	}
}
