package tiering

import (
	"bufio"
	"bytes"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// objectStore serves one bucket from memory, and checks no signatures. Like S3, it delays each request, and
// limits the rate of each, but not their number.
type objectStore struct {
	delay             time.Duration
	isPaused          atomic.Bool  // requests get no response, not even after the pause
	bytesPerSecond    atomic.Int64 // of one request
	requests, uploads atomic.Int64
	// writes counts the requests that S3 bills like an upload, and reads those like a download.
	writes, reads, downloadedBytes atomic.Int64

	mu      sync.Mutex
	objects map[string][]byte
}

func (s *objectStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	data, err := readSignedChunks(r)
	if s.isPaused.Load() {
		<-r.Context().Done()
		return
	}
	if err == nil {
		err = harness.Sleep(r.Context(), s.delay+s.transferTime(len(data)))
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	_, name, _ := strings.Cut(r.URL.Path[1:], "/")
	s.mu.Lock()
	stored, exists := s.objects[name]
	var names []string
	switch {
	case r.Method == http.MethodPut:
		s.objects[name] = data
		s.uploads.Add(1)
		s.writes.Add(1)
	case r.Method == http.MethodDelete:
		delete(s.objects, name)
		w.WriteHeader(http.StatusNoContent)
	case name == "":
		names = slices.Sorted(maps.Keys(s.objects))
		s.writes.Add(1)
	default:
		s.reads.Add(1)
	}
	s.mu.Unlock()

	switch {
	case r.Method != http.MethodGet:
	case name == "":
		writeListing(w, names, r.URL.Query().Get("prefix"))
	case exists:
		http.ServeContent(pacedResponse{w, s}, r, "", time.Now(), bytes.NewReader(stored))
	default:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}
}

func newObjectStore(delay time.Duration, megabytesPerSecond float64) *objectStore {
	s := &objectStore{delay: delay, objects: map[string][]byte{}}
	s.bytesPerSecond.Store(int64(megabytesPerSecond * 1e6))
	return s
}

func (s *objectStore) transferTime(bytes int) time.Duration {
	return time.Duration(int64(bytes) * int64(time.Second) / s.bytesPerSecond.Load())
}

// pacedResponse counts the body of a download, and delays it by its transfer time.
type pacedResponse struct {
	http.ResponseWriter
	store *objectStore
}

func (p pacedResponse) WriteHeader(status int) {
	if bytes, err := strconv.Atoi(p.Header().Get("Content-Length")); err == nil { // an error page has none
		p.store.downloadedBytes.Add(int64(bytes))
		time.Sleep(p.store.transferTime(bytes))
	}
	p.ResponseWriter.WriteHeader(status)
}

func writeListing(w io.Writer, names []string, prefix string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", html.EscapeString(name))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

// readSignedChunks decodes the body of an upload over plain HTTP.
func readSignedChunks(r *http.Request) ([]byte, error) {
	if r.Method != http.MethodPut {
		return nil, nil
	}

	data := bytes.NewBuffer(make([]byte, 0, max(0, r.ContentLength)))
	for body := bufio.NewReader(r.Body); ; {
		var size int64
		var signature string
		if _, err := fmt.Fscanf(body, "%x;%s\n", &size, &signature); err != nil {
			return nil, err
		}
		if size == 0 {
			_, err := io.Copy(io.Discard, body)
			return data.Bytes(), err
		}

		if _, err := io.CopyN(data, body, size); err != nil {
			return nil, err
		}
		if _, err := body.Discard(len("\r\n")); err != nil {
			return nil, err
		}
	}
}
