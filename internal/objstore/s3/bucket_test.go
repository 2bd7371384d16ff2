package s3

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// openTestBucket returns a Bucket whose object store is a test server that runs handler.
func openTestBucket(t *testing.T, handler http.HandlerFunc) *Bucket {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	b, err := Open(Config{URL: "s3://logs/nightly/", Endpoint: server.URL, AccessKey: "id", SecretKey: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// openBucketOnTestNetwork is like openTestBucket, but also works on the fake clock.
func openBucketOnTestNetwork(t *testing.T, handler http.HandlerFunc) *Bucket {
	t.Helper()
	network := testkit.NetworkOf(t)
	listener, err := network.Listen("127.0.0.1:0")
	must(t, err)

	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)

	config := Config{URL: "s3://logs/nightly/", Endpoint: server.URL, AccessKey: "id", SecretKey: "secret"}
	b, err := open(config, &http.Transport{DialContext: network.DialContext}, time.Now)
	must(t, err)
	return b
}

func TestParseURL(t *testing.T) {
	for url, want := range map[string]string{
		"s3://logs":        "logs ",
		"s3://logs/":       "logs ",
		"S3://logs/a/b":    "logs a/b/",
		"s3://logs//a/b//": "logs a/b/",
		"s3://logs/ä b":    "logs ä b/",
	} {
		if bucket, prefix, err := parseURL(url); err != nil || bucket+" "+prefix != want {
			t.Errorf("parseURL(%q) = %q, %q, %v, want bucket and prefix %q", url, bucket, prefix, err, want)
		}
	}

	for _, url := range []string{
		"", "s3:", "s3:/logs", "s3://", "s3:///a", "s3://id:secret@logs/a", "s3://logs:9000/a", "s3://logs/../a",
		"https://logs.s3.amazonaws.com",
	} {
		if _, _, err := parseURL(url); err == nil {
			t.Errorf("parseURL(%q) succeeded, want an error", url)
		}
	}
}

func TestParseEndpointRequiresScheme(t *testing.T) {
	for _, url := range []string{
		"localhost:8333", "127.0.0.1", "ftp://x", "http://", "https://host/path", "http://a b",
	} {
		if _, err := parseEndpoint(url); err == nil || !strings.Contains(err.Error(), "https://HOST") {
			t.Errorf("parseEndpoint(%q) = %v, want an error suggesting https://HOST", url, err)
		}
	}

	if u, err := parseEndpoint("http://127.0.0.1:8333/"); err != nil || u.Host != "127.0.0.1:8333" {
		t.Errorf("parseEndpoint(http://127.0.0.1:8333/) = %v, %v, want host 127.0.0.1:8333", u, err)
	}
}

func TestS3ErrorsIncludeSuggestedFix(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for code, want := range map[string]string{
			"NoSuchBucket":                 "bucket logs does not exist at http://127.0.0.1",
			"InvalidAccessKeyId":           "check AWS_ACCESS_KEY_ID",
			"SignatureDoesNotMatch":        "check AWS_SECRET_ACCESS_KEY",
			"BadDigest":                    "was corrupted",
			"RequestTimeTooSkewed":         "this machine's clock",
			"AccessDenied":                 "s3:PutObject",
			"ExpiredToken":                 "obtain new credentials",
			"AuthorizationHeaderMalformed": "AWS_REGION=eu-central-1",
		} {
			b := openBucketOnTestNetwork(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/xml")
				w.WriteHeader(http.StatusForbidden)
				fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message><Region>eu-central-1</Region></Error>", code)
			})

			_, err := b.List(t.Context())
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("List() with S3 error %s = %v, want an error containing %q, not fs.ErrNotExist",
					code, err, want)
			}
			if err := b.Put(t.Context(), "x", strings.NewReader("y")); err == nil ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("Put() with S3 error %s = %v, want an error containing %q", code, err, want)
			}
		}
	})
}

func TestGetResumesBrokenDownload(t *testing.T) {
	content := strings.Repeat("0123456789", 10_000)
	var requests atomic.Int32
	b := openTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
		from := 0
		if requests.Add(1) > 1 {
			_, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
			if err != nil || r.Header.Get("If-Match") != `"tag"` {
				t.Errorf("resumed GET has headers %v (parse error %v), want a Range and If-Match with the ETag",
					r.Header, err)
			}
		}

		w.Header().Set("ETag", `"tag"`)
		w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 10:00:00 GMT")
		w.Header().Set("Content-Length", fmt.Sprint(len(content)-from))
		if from > 0 {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, len(content)-1, len(content)))
			w.WriteHeader(http.StatusPartialContent)
		}

		// Send less than Content-Length, which breaks the connection.
		_, _ = io.WriteString(w, content[from:min(from+40_000, len(content))])
	})

	r, size, err := b.Get(t.Context(), "x")
	if err != nil || size != int64(len(content)) {
		t.Fatalf("Get() = size %d, %v, want size %d", size, err, len(content))
	}

	got, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil || string(got) != content || requests.Load() != 3 {
		t.Errorf("ReadAll() = %d bytes, %v after %d requests, want the object's %d bytes after 3",
			len(got), err, requests.Load(), len(content))
	}
}

// A caller treats io.ErrUnexpectedEOF as a truncated file, and may give up its records.
func TestBrokenDownloadIsNoTruncatedFile(t *testing.T) {
	b := openTestBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"tag"`)
		w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 10:00:00 GMT")
		w.Header().Set("Content-Length", "10")
	})

	r, _, err := b.Get(t.Context(), "x")
	must(t, err)
	defer r.Close()

	if _, err := io.ReadAll(r); err == nil || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		t.Errorf("ReadAll() = %v, want an error that is no EOF", err)
	}
}

func TestMissingObjectIsErrNotExist(t *testing.T) {
	b := openTestBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "<Error><Code>NoSuchKey</Code></Error>")
	})
	if _, _, err := b.Get(t.Context(), "x"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Get(missing object) = %v, want fs.ErrNotExist", err)
	}
	if err := b.Remove(t.Context(), "x"); err != nil {
		t.Errorf("Remove(missing object) = %v, want nil", err)
	}
}

func TestSwapUsesConditionalWrite(t *testing.T) {
	for name, c := range map[string]struct {
		old       []byte
		status    int // HTTP status of the conditional write
		want      error
		wantWrite string
	}{
		"create":          {nil, http.StatusOK, nil, "|*;"},
		"replace":         {[]byte("old"), http.StatusOK, nil, `"v1"|;`},
		"lost the race":   {[]byte("old"), http.StatusConflict, objstore.ErrChanged, `"v1"|;`},
		"needs bare ETag": {[]byte("old"), http.StatusPreconditionFailed, nil, `"v1"|;v1|;`},
		"changed before":  {[]byte("older"), http.StatusOK, objstore.ErrChanged, ""},
		"not implemented": {nil, http.StatusNotImplemented, nil, "|*;|;"},
	} {
		writes := make(chan string, requestTriesMax+1)
		b := openTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", `"v1"`)
			w.Header().Set("Last-Modified", "Thu, 24 Dec 2026 07:00:00 GMT")
			if r.Method == http.MethodGet {
				fmt.Fprint(w, "old")
				return
			}

			condition := r.Header.Get("If-Match") + "|" + r.Header.Get("If-None-Match")
			writes <- condition + ";"
			if condition != "|" && condition != "v1|" {
				w.WriteHeader(c.status)
			}
		})

		err := b.Swap(t.Context(), "manifest.json", c.old, []byte("new"))
		got := ""
		for len(writes) > 0 {
			got += <-writes
		}

		if !errors.Is(err, c.want) || got != c.wantWrite {
			t.Errorf("%s: Swap() = %v with If-Match|If-None-Match headers %q, want %v with %q",
				name, err, got, c.want, c.wantWrite)
		}
	}
}
