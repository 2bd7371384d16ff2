package azure

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Each kind of request fails more often than the SDK repeats it. Each download also breaks off.
func TestRequestsOutlastThrottling(t *testing.T) {
	t.Parallel()
	const content = "abcd"
	var requests atomic.Int32

	configure := func(c *Config, _ string) { c.SASToken, c.RetryTimeout = testSAS, time.Minute }
	c := openMock(t, configure, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		switch {
		case requests.Add(1)%(requestRetriesMax+2) != 0:
			w.Header().Set("x-ms-retry-after-ms", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.Method == http.MethodPut:
			w.WriteHeader(http.StatusCreated)
		case r.Method == http.MethodDelete:
			w.WriteHeader(http.StatusAccepted)
		case r.URL.Query().Has("comp"):
			fmt.Fprint(w, "<EnumerationResults><Blobs><Blob><Name>prod/x</Name><Properties>"+
				"<Content-Length>4</Content-Length></Properties></Blob></Blobs></EnumerationResults>")
		default:
			from := 0
			_, _ = fmt.Sscanf(r.Header.Get("x-ms-range"), "bytes=%d-", &from) // the first request has no range
			w.Header().Set("Content-Length", fmt.Sprint(len(content)-from))
			fmt.Fprint(w, content[from:from+1])
			_ = http.NewResponseController(w).Flush() // the client may have left
		}
	})

	ctx := t.Context()
	files, listErr := c.List(ctx)
	err := errors.Join(listErr, c.Put(ctx, "x", strings.NewReader(content)), c.Swap(ctx, "x", nil, []byte(content)),
		c.Remove(ctx, "x"))
	if err != nil || len(files) != 1 || files[0].Bytes != 4 {
		t.Fatalf("List(), Put(), Swap() and Remove() = %+v, %v, want one file of 4 bytes", files, err)
	}

	file, _, err := c.Get(ctx, "x")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if got, err := io.ReadAll(file); err != nil || string(got) != content {
		t.Errorf("ReadAll() = %q, %v, want %q", got, err, content)
	}
}

// lateReader rejects the first request without reading its body, and reads that body during the second.
type lateReader struct {
	firstBody io.Reader
	received  string
}

// RoundTrip implements http.RoundTripper.
func (l *lateReader) RoundTrip(r *http.Request) (*http.Response, error) {
	resp := &http.Response{StatusCode: http.StatusCreated, Header: http.Header{}, Body: http.NoBody, Request: r}
	if l.firstBody == nil {
		l.firstBody, resp.StatusCode = r.Body, http.StatusServiceUnavailable
		resp.Header.Set("x-ms-retry-after-ms", "1")
		return resp, nil
	}

	_, lateErr := io.ReadAll(l.firstBody)
	body, err := io.ReadAll(r.Body)
	l.received = string(body)
	return resp, errors.Join(lateErr, err)
}

func TestRepeatedUploadHasItsOwnBody(t *testing.T) {
	t.Parallel()
	server := new(lateReader)
	c, err := open(Config{URL: "azure://account/container/prod", SASToken: testSAS}, server)
	if err != nil {
		t.Fatal(err)
	}

	if err := c.PutObject(t.Context(), "x", []byte("abcd")); err != nil || server.received != "abcd" {
		t.Errorf("PutObject() = %v, and its second attempt sent %q, want abcd", err, server.received)
	}
}
