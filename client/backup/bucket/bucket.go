package bucket

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/multiraftd/multiraftd/client/backup"
)

const (
	// partBytes is the size of a part of an upload, of which there may be 10,000. An upload holds two of them in memory.
	partBytes = 8 << 20
	// dialTimeout and answerTimeout bound how long a store may take to say anything.
	dialTimeout   = 10 * time.Second
	answerTimeout = time.Minute
	// triesMax is how often a request is made that gets no answer, or one that says "later".
	triesMax = 5

	regionDefault = "us-east-1"
)

// Config says which part of which bucket it is, and who asks.
type Config struct {
	// URL is s3://BUCKET or s3://BUCKET/PATH.
	URL string
	// Endpoint is the store's address, such as https://s3.example.org:9000. Default: Amazon's.
	Endpoint string
	// Region is where the bucket is. Default: us-east-1, which other stores than Amazon's don't care about.
	Region string
	// AccessKey, SecretKey and, for those that end, SessionToken are the credentials.
	AccessKey, SecretKey, SessionToken string
	// CredentialsFile has them where AccessKey is empty, in the form of ~/.aws/credentials, under Profile (default: default).
	CredentialsFile, Profile string
}

// IsURL says whether s is meant for this package.
func IsURL(s string) bool { return len(s) >= 3 && strings.EqualFold(s[:3], "s3:") }

// Bucket is a backup.Place.
type Bucket struct {
	core     minio.Core
	name     string
	prefix   string // of the objects' names; "" or with a slash at the end
	endpoint string
}

// Open makes no request: whether the store is there shows with the first one.
func Open(c Config) (*Bucket, error) {
	name, path, err := parseURL(c.URL)
	if err != nil {
		return nil, err
	}
	region := cmp.Or(c.Region, regionDefault)
	endpoint, err := parseEndpoint(cmp.Or(c.Endpoint, "https://s3.amazonaws.com"))
	if err != nil {
		return nil, err
	}
	keys, err := c.keys()
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSHandshakeTimeout: dialTimeout,
		ResponseHeaderTimeout: answerTimeout, IdleConnTimeout: answerTimeout, MaxIdleConnsPerHost: 16, DisableCompression: true}
	client, err := minio.New(endpoint.Host, &minio.Options{Creds: credentials.NewStaticV4(keys.id, keys.secret, keys.token), Secure: endpoint.Scheme == "https", Region: region, Transport: transport, MaxRetries: triesMax})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.URL, err)
	}
	return &Bucket{core: minio.Core{Client: client}, name: name, prefix: path, endpoint: endpoint.String()}, nil
}

// parseURL takes s3://BUCKET/PATH apart.
func parseURL(s string) (bucket, prefix string, err error) {
	rest, ok := s, len(s) >= 5 && strings.EqualFold(s[:5], "s3://")
	if ok {
		rest = s[5:]
	}
	bucket, path, _ := strings.Cut(rest, "/")
	if !ok || bucket == "" || strings.ContainsAny(bucket, "@:?#% ") {
		return "", "", fmt.Errorf("%q names no bucket: type s3://BUCKET/PATH; the store's address goes into --s3-endpoint or AWS_ENDPOINT_URL", s)
	}
	var parts []string
	for part := range strings.SplitSeq(path, "/") {
		switch part {
		case "":
			continue // slashes at the end, or two of them
		case ".", "..":
			return "", "", fmt.Errorf("%q: object stores know no %q", s, part)
		}
		parts = append(parts, part)
	}
	if len(parts) > 0 {
		prefix = strings.Join(parts, "/") + "/"
	}
	return bucket, prefix, nil
}

func parseEndpoint(s string) (*url.URL, error) {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("the store's address %q is none: type it as https://HOST or http://HOST:PORT, without a path", s)
	}
	return u, nil
}

// String is part of backup.Place.
func (b *Bucket) String() string {
	return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/")
}

// Put is part of backup.Place.
func (b *Bucket) Put(ctx context.Context, name string, content io.Reader) error {
	var first bytes.Buffer // most segments are small
	n, err := io.CopyN(&first, content, partBytes)
	switch {
	case errors.Is(err, io.EOF): // that is all
		_, err = b.core.Client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(first.Bytes()), n, minio.PutObjectOptions{DisableMultipart: true, Progress: moving{ctx}})
	case err == nil:
		_, err = b.core.Client.PutObject(ctx, b.name, b.prefix+name, io.MultiReader(&first, content), -1, minio.PutObjectOptions{PartSize: partBytes, Progress: moving{ctx}})
	}
	return b.explain(err)
}

// Swap is part of backup.Swapper. It uses a conditional write, or a plain one if the store reports
// that it does not implement them.
func (b *Bucket) Swap(ctx context.Context, name string, old, content []byte) error {
	options := minio.PutObjectOptions{DisableMultipart: true, Progress: moving{ctx}}
	if old == nil {
		options.SetMatchETagExcept("*")
	} else if etag, err := b.etagOf(ctx, name, old); err != nil {
		return err
	} else {
		options.SetMatchETag(etag)
	}
	_, err := b.core.Client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), options)
	switch minio.ToErrorResponse(err).StatusCode {
	case http.StatusPreconditionFailed, http.StatusConflict:
		return backup.ErrChanged
	case http.StatusNotImplemented:
		return b.Put(ctx, name, bytes.NewReader(content))
	}
	return b.explain(err)
}

// etagOf returns the ETag of an object, or backup.ErrChanged if its content is not want.
func (b *Bucket) etagOf(ctx context.Context, name string, want []byte) (string, error) {
	body, info, _, err := b.core.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return "", b.explain(err)
	}
	got, err := io.ReadAll(io.LimitReader(body, int64(len(want))+1))
	if err = errors.Join(err, body.Close()); err == nil && !bytes.Equal(got, want) {
		err = backup.ErrChanged
	}
	return info.ETag, err
}

// moving hears what has been sent.
type moving struct{ ctx context.Context }

func (m moving) Read(p []byte) (int, error) {
	backup.Moving(m.ctx)
	return len(p), nil
}

// Get is part of backup.Place.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	body, info, _, err := b.core.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, 0, b.explain(err)
	}
	return &download{ctx: ctx, bucket: b, object: b.prefix + name, etag: info.ETag, size: info.Size, body: body}, info.Size, nil
}

// Remove is part of backup.Place.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	err := b.explain(b.core.Client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// List is part of backup.Place.
func (b *Bucket) List(ctx context.Context) (all []backup.File, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for o := range b.core.Client.ListObjects(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, b.explain(o.Err)
		}
		backup.Moving(ctx)
		if name := strings.TrimPrefix(o.Key, b.prefix); name != "" && !strings.HasSuffix(name, "/") { // some stores list folders
			all = append(all, backup.File{Name: name, Modified: o.LastModified})
		}
	}
	return all, ctx.Err()
}

// download is an object that is being read. When the store breaks off, it goes on where that was.
type download struct {
	ctx    context.Context
	bucket *Bucket
	object string
	etag   string
	at     int64
	size   int64
	body   io.ReadCloser
	tries  int // since there was something to read
}

func (d *download) Read(p []byte) (int, error) {
	for {
		n, err := d.body.Read(p)
		if d.at += int64(n); n > 0 {
			d.tries = 0
			if d.at < d.size {
				return n, nil
			}
		}
		if err == nil || d.at >= d.size || d.ctx.Err() != nil || d.tries == triesMax {
			return n, err
		}
		d.tries++
		if err := d.reopen(); err != nil {
			return 0, err
		}
	}
}

func (d *download) reopen() error {
	var o minio.GetObjectOptions
	if err := errors.Join(o.SetRange(d.at, d.size-1), o.SetMatchETag(d.etag), d.body.Close()); err != nil {
		return err
	}
	body, _, _, err := d.bucket.core.GetObject(d.ctx, d.bucket.name, d.object, o)
	if err != nil {
		d.body = io.NopCloser(strings.NewReader("")) // for Close
		return d.bucket.explain(err)
	}
	d.body = body
	return nil
}

func (d *download) Close() error { return d.body.Close() }
