package objectstore

import (
	"bufio"
	"bytes"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// memoryStore is an S3 server with the requests that a backup needs. It checks no signatures.
type memoryStore struct {
	// needsBareETag rejects an ETag in quotes in the If-Match header of a write, as Ceph RGW does.
	needsBareETag bool

	mu      sync.Mutex
	objects map[string][]byte
	uploads map[string]*memoryUpload // by ID
	lastID  int
}

type memoryUpload struct {
	key   string
	parts map[string][]byte // by number
}

func startMemoryStore(t *testing.T, needsBareETag bool) (endpoint string) {
	server := httptest.NewServer(&memoryStore{
		needsBareETag: needsBareETag, objects: map[string][]byte{}, uploads: map[string]*memoryUpload{},
	})
	t.Cleanup(server.Close)
	return server.URL
}

func writeS3Error(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

func etagOf(content []byte) string { return fmt.Sprintf("%x", md5.Sum(content)) }

// readUpload removes the signatures that a client without TLS adds to the chunks of an upload.
func readUpload(r *http.Request) ([]byte, error) {
	if !strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING") {
		return io.ReadAll(r.Body)
	}

	var content bytes.Buffer
	for chunks := bufio.NewReader(r.Body); ; {
		var size int64
		var signature string
		if _, err := fmt.Fscanf(chunks, "%x;%s\n", &size, &signature); err != nil || size == 0 {
			return content.Bytes(), err
		}
		if _, err := io.CopyN(&content, chunks, size); err != nil {
			return nil, err
		}
		if _, err := chunks.Discard(len("\r\n")); err != nil {
			return nil, err
		}
	}
}

func (s *memoryStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := readUpload(r)
	if err != nil {
		writeS3Error(w, http.StatusBadRequest, "IncompleteBody")
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	key, query := strings.TrimPrefix(r.URL.Path, "/"+bucket+"/"), r.URL.Query()
	content, exists := s.objects[key]
	switch {
	case query.Has("uploads") || query.Has("uploadId"):
		s.serveMultipart(w, r, key, body)
	case key == "":
		s.list(w, query.Get("prefix"))
	case r.Method == http.MethodPut && !s.meetsConditions(r, key):
		writeS3Error(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPut:
		s.objects[key] = body
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		writeS3Error(w, http.StatusNotFound, "NoSuchKey")
	default:
		w.Header().Set("ETag", `"`+etagOf(content)+`"`)
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(content))
	}
}

func (s *memoryStore) meetsConditions(r *http.Request, key string) bool {
	content, exists := s.objects[key]
	etag := r.Header.Get("If-Match")
	if !s.needsBareETag {
		etag = strings.Trim(etag, `"`)
	}
	return (etag == "" || exists && etag == etagOf(content)) && (r.Header.Get("If-None-Match") == "" || !exists)
}

func (s *memoryStore) list(w http.ResponseWriter, prefix string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(key, prefix) {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>",
				key, len(s.objects[key]), time.Now().UTC().Format(time.RFC3339))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func (s *memoryStore) serveMultipart(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	id := r.URL.Query().Get("uploadId")
	upload := s.uploads[id]

	switch {
	case id == "" && r.Method == http.MethodGet:
		fmt.Fprint(w, "<ListMultipartUploadsResult>")
		for _, id := range slices.Sorted(maps.Keys(s.uploads)) {
			fmt.Fprintf(w, "<Upload><Key>%s</Key><UploadId>%s</UploadId><Initiated>%s</Initiated></Upload>",
				s.uploads[id].key, id, time.Now().UTC().Format(time.RFC3339))
		}
		fmt.Fprint(w, "</ListMultipartUploadsResult>")
	case id == "":
		s.lastID++
		s.uploads[fmt.Sprint(s.lastID)] = &memoryUpload{key, map[string][]byte{}}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", s.lastID)
	case upload == nil:
		writeS3Error(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut:
		upload.parts[r.URL.Query().Get("partNumber")] = body
		w.Header().Set("ETag", etagOf(body))
	case r.Method == http.MethodDelete:
		delete(s.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		var content []byte
		for i := range len(upload.parts) {
			content = append(content, upload.parts[fmt.Sprint(i+1)]...)
		}

		s.objects[key] = content
		delete(s.uploads, id)
		fmt.Fprintf(w, "<CompleteMultipartUploadResult><Bucket>%s</Bucket></CompleteMultipartUploadResult>", bucket)
	}
}
