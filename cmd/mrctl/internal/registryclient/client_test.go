package registryclient

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestNewProtectsPasswords makes no connection.
func TestNewProtectsPasswords(t *testing.T) {
	for url, isAllowed := range map[string]bool{
		"http://localhost:1":              true,
		"http://[::1]:1":                  true,
		"https://node.invalid":            true,
		"http://node.invalid":             false,
		"https://ada:secret@node.invalid": false,
		"https://ada:secret":              false,
	} {
		_, err := New(Config{URL: url, User: "ada", Password: "secret"})
		if (err == nil) != isAllowed || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("New(%s) = %v, want allowed = %t and no password in the error", url, err, isAllowed)
		}
	}
}

func TestDeriveURL(t *testing.T) {
	container := &multiraftv1.DescribeRegistryResponse{ClientPort: 7070, HttpPort: 7090}
	for _, c := range []struct {
		addr    string
		ports   *multiraftv1.DescribeRegistryResponse
		usesTLS bool
		want    string // a URL, or a part of the error
	}{
		{"node1:7070", container, false, "http://node1:7090/registry"},
		{"127.0.0.1:7072", container, false, "http://127.0.0.1:7092/registry"},
		{"127.0.0.1:32768", container, false, "forwarded to the node's port 7070"},
		{"a:7071", &multiraftv1.DescribeRegistryResponse{ClientPort: 7071, HttpPort: 80}, false, "http://a:80/"},
		{"a:7071", &multiraftv1.DescribeRegistryResponse{ClientPort: 7071}, false, "no --http-addr"},
		{"[::1]:7073", container, true, "https://[::1]:7093/registry"},
	} {
		if got, err := deriveURL(c.addr, c.ports, c.usesTLS); !strings.Contains(fmt.Sprint(got, err), c.want) {
			t.Errorf("deriveURL(%s, %v) = %q, %v, want %q", c.addr, c.ports, got, err, c.want)
		}
	}
}

func TestClientMapsFailuresToExitCodes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/denied":
			w.WriteHeader(http.StatusForbidden)
		case "/busy":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/moved":
			http.Redirect(w, r, "/denied", http.StatusTemporaryRedirect)
		case "/large":
			_, _ = io.WriteString(w, "{}"+strings.Repeat(" ", responseBytesMax)) // the client may disconnect
		default:
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()

	c, err := New(Config{URL: server.URL, Timeout: time.Minute})
	testkit.Must(t, err)
	defer c.Close()

	for path, want := range map[string][2]int{
		"/denied": {5, 5}, "/busy": {1, 3}, "/moved": {1, 1}, "/large": {1, 3}, "/lost": {1, 3},
	} {
		read := cli.ExitCode(c.Get(t.Context(), path, nil))
		change := cli.ExitCode(c.Change(t.Context(), http.MethodPut, path, nil, nil))
		if got := [2]int{read, change}; got != want {
			t.Errorf("exit codes of Get and Change for %s = %v, want %v", path, got, want)
		}
	}
}

func TestDecodeRepeatsTemporaryFailure(t *testing.T) {
	for _, tt := range []struct {
		status     int
		body, want string
	}{
		{http.StatusServiceUnavailable, `{"error_code":50001}`, "7"},
		{http.StatusBadGateway, "from a proxy", "7"},
		{http.StatusNotFound, `{"error_code":40403}`, ""},
	} {
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			number := requests.Add(1)
			if number == 1 {
				http.Error(w, tt.body, tt.status)
			} else {
				fmt.Fprint(w, `{"schema":"\"int\""}`)
			}
		}))
		t.Cleanup(server.Close)

		c, err := New(Config{URL: server.URL, Timeout: time.Minute})
		testkit.Must(t, err)
		t.Cleanup(c.Close)

		decoder := decoding.New(c.Parsed, 1)
		for i, want := range []string{"", tt.want} {
			got, err := decoder.Decode(t.Context(), decoding.ValueOf("t", []byte{0, 0, 0, 0, 1, 14}, nil))
			if string(got) != want {
				t.Errorf("Decode(record %d) after status %d = %q, %v, want %q", i, tt.status, got, err, want)
			}
		}
	}
}
