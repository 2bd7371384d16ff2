package s3

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Tiered storage gives an object up only for the errors fs.ErrNotExist and io.EOF.
func TestReadRangeTellsLostObjectsFromOutages(t *testing.T) {
	serve := func(content string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "", time.Now(), strings.NewReader(content))
		}
	}
	fail := func(status int, code string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		}
	}
	partial := func(contentRange, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Range", contentRange)
			w.Header().Set("Content-Length", fmt.Sprint(max(4, len(body))))
			w.WriteHeader(http.StatusPartialContent)
			fmt.Fprint(w, body)
		}
	}

	for name, tc := range map[string]struct {
		handler http.HandlerFunc
		want    string
	}{
		"intact":            {serve("0123456789"), "2345"},
		"endless":           {partial("bytes 2-5/10", "2345"+strings.Repeat("x", 1<<20)), "2345"},
		"short":             {serve("0123"), "short"},
		"before the range":  {serve("0"), "short"},
		"missing":           {fail(404, "NoSuchKey"), "missing"},
		"missing bucket":    {fail(404, "NoSuchBucket"), "create the bucket"},
		"archived":          {fail(403, "InvalidObjectState"), "is archived"},
		"throttled":         {fail(503, "SlowDown"), "SlowDown"},
		"broken download":   {partial("bytes 2-5/10", ""), "interrupted"},
		"other range":       {partial("bytes 0-3/10", "0123"), "range requests"},
		"closed connection": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "unreachable"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				data, err := openBucketOnTestNetwork(t, tc.handler).ReadRange(t.Context(), "object", 2, 4)
				got := string(data)
				switch {
				case errors.Is(err, fs.ErrNotExist):
					got = "missing"
				case errors.Is(err, io.EOF):
					got = "short"
				case err != nil:
					got = err.Error()
				}

				if !strings.Contains(got, tc.want) || err == nil && got != tc.want {
					t.Errorf("ReadRange() = %.80q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestListPrefixReadsEveryPage(t *testing.T) {
	b := openTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
		prefix, page := r.URL.Query().Get("prefix"), r.URL.Query().Get("continuation-token")+"x"
		contents := fmt.Sprintf("<Contents><Key>%s%s</Key></Contents>", prefix, page)
		if page == "xx" { // a page can be empty
			contents = ""
		}
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%s"+
			"</NextContinuationToken>%s</ListBucketResult>", len(page) < 3, page, contents)
	})

	var names []string
	must(t, b.ListPrefix(t.Context(), "p/", func(name string) error {
		names = append(names, name)
		return nil
	}))
	if want := []string{"p/x", "p/xxx"}; !slices.Equal(names, want) {
		t.Errorf("ListPrefix() = %q, want %q", names, want)
	}
}

func TestErrorsOmitCredentialsInURLs(t *testing.T) {
	for _, c := range []Config{{URL: "s3://id:a/secret@logs"}, {URL: "s3://logs", Endpoint: "https://id:secret@h"}} {
		if _, err := Open(c); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("Open(%+v) = %v, want an error without the secret", c, err)
		}
	}
}
