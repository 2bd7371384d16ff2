package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// mockNetwork is a test server and a transport that can reach no other address.
type mockNetwork struct {
	*httptest.Server
	transport *http.Transport
	// addrWithHostName is the server's address in the form store.test:PORT. Only the transport in
	// this struct can resolve that host name.
	addrWithHostName string
}

func newMockNetwork(t *testing.T, server *httptest.Server) *mockNetwork {
	t.Cleanup(server.Close)
	addr := server.Listener.Addr().String()
	n := &mockNetwork{
		Server:           server,
		addrWithHostName: strings.Replace(addr, "127.0.0.1", "store.test", 1),
		transport:        server.Client().Transport.(*http.Transport).Clone(),
	}

	n.transport.DialContext = func(ctx context.Context, network, to string) (net.Conn, error) {
		if to != addr && !strings.HasSuffix(to, n.addrWithHostName) {
			t.Errorf("client dialed %s, want only the mock server %s", to, addr)
			return nil, fmt.Errorf("%s is not the mock server", to)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	t.Cleanup(n.transport.CloseIdleConnections)
	return n
}

// requestLog collects one line per request.
type requestLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *requestLog) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
}

// wantLines checks that exactly the given lines have been logged since the previous call to
// wantLines.
func (l *requestLog) wantLines(t *testing.T, lines ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.lines, lines) {
		t.Errorf("mock server received requests %q, want %q", l.lines, lines)
	}
	l.lines = nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func putSmallFile(t *testing.T, b *Bucket) error {
	return b.Put(t.Context(), "x", strings.NewReader("y"))
}

// accessKeyOf returns the access key ID that signed r.
func accessKeyOf(r *http.Request) string {
	_, rest, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	id, _, _ := strings.Cut(rest, "/")
	return id
}

func TestUploadsHaveContentMD5(t *testing.T) {
	var log requestLog
	// Use TLS, so that the handler can hash the request body directly. Without TLS, the S3 client
	// wraps the content in signed chunks.
	n := newMockNetwork(t, httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		switch sum := md5.Sum(body); {
		case r.Method == http.MethodPut:
			log.add(fmt.Sprint(len(body),
				err == nil && r.Header.Get("Content-MD5") == base64.StdEncoding.EncodeToString(sum[:])))
			w.Header().Set("ETag", `"tag"`)
		case r.URL.Query().Has("uploads"):
			fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
		default:
			fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>logs</Bucket></CompleteMultipartUploadResult>")
		}
	})))

	b, err := open(Config{URL: "s3://logs", Endpoint: n.URL, AccessKey: "id", SecretKey: "secret"},
		n.transport, time.Now)
	must(t, err)
	for _, size := range []int{0, 5, uploadPartBytes + 3} {
		must(t, b.Put(t.Context(), "x", bytes.NewReader(make([]byte, size))))
	}

	must(t, b.Swap(t.Context(), "manifest.json", nil, []byte("{}")))
	log.wantLines(t, "0 true", "5 true", fmt.Sprint(uploadPartBytes, true), "3 true", "2 true")
}

func TestAddressingStyles(t *testing.T) {
	var log requestLog
	n := newMockNetwork(t, httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		log.add(r.Host + r.URL.Path)
	})))
	c := Config{URL: "s3://logs/a", Endpoint: "http://" + n.addrWithHostName, AccessKey: "id", SecretKey: "secret"}
	for _, c.Addressing = range []Addressing{AddressingAuto, AddressingPath, AddressingVirtualHost} {
		b, err := open(c, n.transport, time.Now)
		must(t, err)
		must(t, putSmallFile(t, b))
	}

	log.wantLines(t, n.addrWithHostName+"/logs/a/x", n.addrWithHostName+"/logs/a/x", "logs."+n.addrWithHostName+"/a/x")
	c.Endpoint = n.URL
	if _, err := open(c, n.transport, time.Now); err == nil || !strings.Contains(err.Error(), "has an IP address") {
		t.Errorf("open(virtual-host addressing, IP endpoint) = %v, want a \"has an IP address\" error", err)
	}
}

func TestCredentialsFileIsReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	writeKey := func(id string) error {
		return os.WriteFile(file, []byte("[default]\naws_access_key_id="+id+"\naws_secret_access_key=s\n"), 0o600)
	}
	var log requestLog

	n := newMockNetwork(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		log.add(accessKeyOf(r))
		if accessKeyOf(r) == "expired" {
			if err := writeKey("renewed"); err != nil {
				t.Error(err)
			}
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
	})))
	must(t, writeKey("first"))

	b, err := open(Config{URL: "s3://logs", Endpoint: n.URL, CredentialsFile: file}, n.transport, time.Now)
	must(t, err)

	// Write each access key ID to the credentials file and upload a file. An empty ID makes the
	// credentials file incomplete, so the upload must use the previous key.
	for _, id := range []string{"first", "second", "", "expired"} {
		must(t, writeKey(id))
		must(t, putSmallFile(t, b))
	}
	log.wantLines(t, "first", "second", "second", "expired", "renewed")
}
