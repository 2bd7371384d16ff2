package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

const (
	// dialTimeout limits the time to connect to the object store. responseTimeout limits the wait
	// for a response header.
	dialTimeout     = 10 * time.Second
	responseTimeout = time.Minute
	// requestTriesMax limits the attempts for a request that gets no response or a retriable error.
	// The waits between them should exceed a second, because Google Cloud Storage and R2 accept only one
	// write of a name per second.
	requestTriesMax = 8

	defaultRegion = "us-east-1"
)

// Config holds the location of a backup in an object store and the credentials to access it.
type Config struct {
	// URL is s3://BUCKET or s3://BUCKET/PATH.
	URL string
	// Endpoint is the URL of the object store, such as https://s3.example.org:9000. The default is
	// Amazon S3.
	Endpoint string
	// Region is the bucket's region, unless Endpoint is one of Amazon's and names a region. The default
	// is us-east-1.
	Region string
	// AccessKey and SecretKey are the credentials. Temporary credentials also need SessionToken.
	AccessKey, SecretKey, SessionToken string
	// CredentialsFile is a file in the format of ~/.aws/credentials, which is read if AccessKey and
	// SecretKey are empty. Profile selects a section of the file; the default is "default".
	// The file is read again for every request, so that renewed credentials take effect.
	CredentialsFile, Profile string
	// UseRole obtains and renews temporary credentials for an IAM role, instead of using AccessKey
	// or CredentialsFile. The AWS environment variables select the source: a web identity token,
	// the container credentials endpoint, or else the instance metadata service.
	UseRole bool
	// Addressing selects how requests name the bucket.
	Addressing Addressing
	// CAFile is a PEM file with CA certificates that are trusted in addition to the system's.
	CAFile string
	// Encryption is the server-side encryption that each upload requests: "AES256", "aws:kms", or
	// empty for the bucket's default. KMSKey optionally selects the key for "aws:kms".
	Encryption, KMSKey string
	// StorageClass is the class, such as STANDARD_IA, of objects of 128 KiB or more. Smaller objects
	// and those written by Swap get the default class. Open rejects Amazon's archive classes.
	StorageClass string
	// RetryTimeout is how long a request is repeated after temporary errors. With 0, it is repeated for
	// a few seconds.
	RetryTimeout time.Duration
}

// Addressing selects whether the bucket name is part of a request's host name or of its path.
type Addressing int

const (
	// AddressingAuto uses virtual-host addressing for Amazon S3 and a few other known providers, and
	// path addressing for all other object stores.
	AddressingAuto Addressing = iota
	// AddressingPath sends requests to HOST/BUCKET/KEY.
	AddressingPath
	// AddressingVirtualHost sends requests to BUCKET.HOST/KEY.
	AddressingVirtualHost
)

// toMinioLookupType converts the addressing style to the equivalent option of the minio S3 client.
func (a Addressing) toMinioLookupType(endpoint *url.URL) (minio.BucketLookupType, error) {
	switch a {
	case AddressingAuto:
		return minio.BucketLookupAuto, nil
	case AddressingPath:
		return minio.BucketLookupPath, nil
	case AddressingVirtualHost:
		if net.ParseIP(endpoint.Hostname()) != nil {
			return 0, fmt.Errorf("virtual-host addressing requires an endpoint with a host name, "+
				"but %s has an IP address; use path addressing", endpoint)
		}
		return minio.BucketLookupDNS, nil
	}
	return 0, fmt.Errorf("invalid S3 addressing style %d", a)
}

// IsURL reports whether s starts with "s3:", ignoring case.
func IsURL(s string) bool { return len(s) >= 3 && strings.EqualFold(s[:3], "s3:") }

// Bucket stores the files of a backup in an S3-compatible object store. It implements
// backup.Place and backup.Swapper.
type Bucket struct {
	s3Client   minio.Core
	bucketName string
	keyPrefix  string // prefix of every object key; empty or ending in a slash
	endpoint   string
	// sendsMD5 is true if uploads have a Content-MD5 header. S3 requires a checksum in a bucket with
	// Object Lock retention.
	sendsMD5 bool
	// streamsLargeUploads is true for Google Cloud Storage, to which the minio client sends a large
	// upload in one request. Such an upload has no checksum, and cannot be repeated.
	streamsLargeUploads bool
	retrier             objstore.Retrier
	encryption          encrypt.ServerSide // nil for the bucket's default
	storageClass        string
}

var _ objstore.Store = (*Bucket)(nil)

// Open validates c, loads the credentials and returns a Bucket. Open sends no request, so an
// unreachable object store is detected only on first use.
func Open(c Config) (*Bucket, error) {
	return open(c,
		&http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           (&net.Dialer{Timeout: dialTimeout}).DialContext,
			TLSHandshakeTimeout:   dialTimeout,
			ResponseHeaderTimeout: responseTimeout,
			IdleConnTimeout:       responseTimeout,
			MaxIdleConnsPerHost:   16,
			DisableCompression:    true,
		}, time.Now)
}

// open is like Open, but lets tests replace the network and the clock.
func open(c Config, transport *http.Transport, now func() time.Time) (*Bucket, error) {
	name, path, err := parseURL(c.URL)
	if err != nil {
		return nil, err
	}

	endpoint, err := parseEndpoint(cmp.Or(c.Endpoint, "https://s3.amazonaws.com"))
	if err != nil {
		return nil, err
	}

	lookup, err := c.Addressing.toMinioLookupType(endpoint)
	if err != nil {
		return nil, err
	}

	encryption, err := c.newEncryption()
	if err := cmp.Or(err, checkStorageClass(c.StorageClass)); err != nil {
		return nil, err
	}

	transport, err = withCAFile(transport, c.CAFile)
	if err != nil {
		return nil, err
	}

	c.Region = cmp.Or(regionOfEndpoint(endpoint), c.Region)
	keys, err := c.newCredentials(transport, now)
	if err != nil {
		return nil, err
	}

	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds:        keys,
		Secure:       endpoint.Scheme == "https",
		Region:       cmp.Or(c.Region, defaultRegion),
		BucketLookup: lookup,
		Transport:    credentialRenewingTransport{transport, keys},
		MaxRetries:   requestTriesMax,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.URL, err)
	}

	// By default, the minio client replaces Amazon's host names with dual-stack ones, which the private
	// DNS of a VPC endpoint does not cover.
	client.SetS3EnableDualstack(strings.Contains(endpoint.Hostname(), "dualstack."))

	return &Bucket{
		s3Client: minio.Core{Client: client}, bucketName: name, keyPrefix: path, endpoint: endpoint.String(),
		sendsMD5:            !s3utils.IsS3ExpressBucket(name), // directory buckets do not support the header
		streamsLargeUploads: s3utils.IsGoogleEndpoint(*endpoint),
		retrier:             objstore.Retrier{Timeout: c.RetryTimeout, StatusOf: statusOf},
		encryption:          encryption, storageClass: c.StorageClass,
	}, nil
}

// amazonRegionPattern excludes the other words that an endpoint can have in place of a region, such as
// "accelerate".
var amazonRegionPattern = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-[0-9]+$`)

// regionOfEndpoint returns the region in one of Amazon's host names, or "".
func regionOfEndpoint(endpoint *url.URL) string {
	return amazonRegionPattern.FindString(s3utils.GetRegionFromURL(*endpoint))
}

// parseURL splits s3://BUCKET/PATH into the bucket name and the key prefix.
func parseURL(s string) (bucket, prefix string, err error) {
	rest := s
	ok := len(s) >= 5 && strings.EqualFold(s[:5], "s3://")
	if ok {
		rest = s[5:]
	}

	bucket, path, _ := strings.Cut(rest, "/")
	if strings.Contains(rest, "@") && strings.ContainsAny(bucket, "@:") {
		// Do not repeat the URL, which may contain a secret key.
		return "", "", errors.New("the URL of a bucket cannot contain credentials; use s3://BUCKET/PATH, " +
			"and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if !ok || bucket == "" || strings.ContainsAny(bucket, "@:?#% ") {
		return "", "", fmt.Errorf("%q has no valid bucket name; "+
			"use s3://BUCKET/PATH, and set the object store's address with --s3-endpoint or AWS_ENDPOINT_URL", s)
	}

	var parts []string
	for part := range strings.SplitSeq(path, "/") {
		switch part {
		case "":
			continue // ignore trailing and repeated slashes
		case ".", "..":
			return "", "", fmt.Errorf("invalid location %q: the path must not contain %q", s, part)
		}
		parts = append(parts, part)
	}

	if len(parts) > 0 {
		prefix = strings.Join(parts, "/") + "/"
	}
	return bucket, prefix, nil
}

func parseEndpoint(s string) (*url.URL, error) {
	if strings.Contains(s, "@") { // do not repeat the URL, which may contain a secret key
		return nil, errors.New("invalid object store endpoint: it cannot contain credentials; " +
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}

	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("invalid object store endpoint %q; use https://HOST or http://HOST:PORT, without a path",
			s)
	}
	return u, nil
}

// String returns the location as s3://BUCKET/PATH.
func (b *Bucket) String() string {
	return strings.TrimSuffix("s3://"+b.bucketName+"/"+b.keyPrefix, "/")
}

// Remove deletes a file. It implements backup.Place.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	err := b.wrapErrorWithAdvice(b.retrier.Do(ctx, func() error {
		return b.s3Client.Client.RemoveObject(ctx, b.bucketName, b.keyPrefix+name, minio.RemoveObjectOptions{})
	}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// List lists all files under the key prefix. It implements backup.Place.
func (b *Bucket) List(ctx context.Context) (all []objstore.File, err error) {
	err = b.listFiles(ctx, "", func(f objstore.File) error {
		objstore.ReportProgress(ctx)
		all = append(all, f)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}
