package s3

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPrivateCAIsTrustedOnlyWithCAFile(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()

	dir := t.TempDir()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	ca, text := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "text")
	if err := errors.Join(os.WriteFile(ca, certificate, 0o600), os.WriteFile(text, []byte("x"), 0o600)); err != nil {
		t.Fatal(err)
	}

	for file, want := range map[string]string{
		ca: "<nil>", "": "pass its CA with --s3-ca", text: "has no PEM certificate", ca + ".gone": "--s3-ca",
	} {
		b, err := open(Config{URL: "s3://logs", Endpoint: server.URL, AccessKey: "a", SecretKey: "s", CAFile: file},
			&http.Transport{DisableKeepAlives: true}, time.Now)
		if err == nil {
			err = b.PutObject(t.Context(), "x", []byte("x"))
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("PutObject() with the CA file %q = %v, want %q", file, err, want)
		}
	}
}

// The transport's proxy function sees each request and fails it, so nothing is resolved or dialed.
func TestAmazonEndpointSelectsHostAndRegion(t *testing.T) {
	t.Parallel()
	const vpc = "bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com"
	for _, tt := range []struct{ endpoint, region, wantHost, wantRegion string }{
		{"", "", "s3.us-east-1.amazonaws.com", "us-east-1"},
		{"", "eu-west-1", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"https://s3.eu-west-1.amazonaws.com", "", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"https://s3.eu-west-1.amazonaws.com", "us-west-2", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"https://s3.dualstack.eu-west-1.amazonaws.com", "", "s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1"},
		{"https://s3-accelerate.amazonaws.com", "eu-west-1", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"https://" + vpc, "", vpc, "eu-west-1"},
	} {
		var host, signature string
		transport := &http.Transport{Proxy: func(r *http.Request) (*url.URL, error) {
			host, signature = r.URL.Host, r.Header.Get("Authorization")
			return nil, context.Canceled // is not retried
		}}
		b, err := open(Config{
			URL: "s3://logs", Endpoint: tt.endpoint, Region: tt.region, AccessKey: "a", SecretKey: "s",
		}, transport, time.Now)
		if err != nil {
			t.Fatal(err)
		}

		err = b.PutObject(t.Context(), "x", []byte("x"))
		if strings.TrimPrefix(host, "logs.") != tt.wantHost || !strings.Contains(signature, "/"+tt.wantRegion+"/s3/") ||
			!strings.Contains(fmt.Sprint(err), "https://"+host+" is unreachable") {
			t.Errorf("PutObject() went to %s with %q and returned %v, want %+v", host, signature, err, tt)
		}
	}
}

func TestUploadsHaveEncryptionAndStorageClass(t *testing.T) {
	t.Parallel()
	var requests requestLog
	network := newMockNetwork(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Error(err)
		}

		w.Header().Set("ETag", `"1"`)
		if r.URL.Query().Has("uploadId") {
			fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>logs</Bucket></CompleteMultipartUploadResult>")
			return
		}

		requests.add(strings.Join([]string{r.URL.Path, r.Header.Get("X-Amz-Server-Side-Encryption"),
			r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), r.Header.Get("X-Amz-Storage-Class")}, " "))
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	})))

	b, err := open(Config{
		URL: "s3://logs", Endpoint: network.URL, AccessKey: "a", SecretKey: "s",
		Encryption: "aws:kms", KMSKey: "key", StorageClass: "STANDARD_IA",
	}, network.transport, time.Now)
	if err != nil {
		t.Fatal(err)
	}

	ctx, large := t.Context(), make([]byte, storageClassBytesMin)
	if err := errors.Join(b.PutObject(ctx, "owner", []byte("x")), b.PutObject(ctx, "records", large),
		b.Swap(ctx, "manifest", nil, large), b.Put(ctx, "file", bytes.NewReader(large)),
		b.Put(ctx, "parts", bytes.NewReader(make([]byte, uploadPartBytes+1)))); err != nil {
		t.Fatal(err)
	}
	requests.wantLines(t, "/logs/owner aws:kms key ", "/logs/records aws:kms key STANDARD_IA",
		"/logs/manifest aws:kms key ", "/logs/file aws:kms key STANDARD_IA", "/logs/parts aws:kms key STANDARD_IA")
}

func TestOpenRejectsInvalidUploadOptions(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]Config{
		"must be AES256 or aws:kms": {Encryption: "kms"},
		"requires --s3-sse aws:kms": {Encryption: "AES256", KMSKey: "key"},
		"GLACIER archives":          {StorageClass: "GLACIER"},
		"deep_archive archives":     {StorageClass: "deep_archive"},
		"not the name of a class":   {StorageClass: "a b"},
	} {
		c.URL, c.AccessKey, c.SecretKey = "s3://logs", "a", "s"
		if _, err := Open(c); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Open(%+v) = %v, want an error with %q", c, err, want)
		}
	}
}
