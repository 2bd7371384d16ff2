package s3

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// storageClassBytesMin is the size from which an object gets Config.StorageClass. The classes for
// infrequent access bill every object as at least this size and for at least 30 days, which would
// make the short-lived control objects of tiered storage expensive.
const storageClassBytesMin = 128 << 10

var storageClassPattern = regexp.MustCompile(`^[A-Za-z0-9_.-]*$`)

// uploadOptions returns the options for an upload of at least the given size.
func (b *Bucket) uploadOptions(bytes int64) minio.PutObjectOptions {
	options := minio.PutObjectOptions{
		DisableMultipart: true, SendContentMd5: b.sendsMD5, ServerSideEncryption: b.encryption,
	}
	if bytes >= storageClassBytesMin {
		options.StorageClass = b.storageClass
	}
	return options
}

// newEncryption returns nil if uploads have no encryption header.
func (c *Config) newEncryption() (encrypt.ServerSide, error) {
	switch mode := strings.ToLower(c.Encryption); {
	case mode == "aws:kms":
		return encrypt.NewSSEKMS(c.KMSKey, nil)
	case mode != "" && mode != "aes256":
		return nil, fmt.Errorf("--s3-sse must be AES256 or aws:kms, not %.40q", c.Encryption)
	case c.KMSKey != "":
		return nil, errors.New("--s3-sse-kms-key requires --s3-sse aws:kms")
	case mode == "aes256":
		return encrypt.NewSSE(), nil
	}
	return nil, nil
}

// checkStorageClass accepts unknown names, because other object stores define their own classes.
func checkStorageClass(class string) error {
	switch {
	case !storageClassPattern.MatchString(class):
		return fmt.Errorf("--s3-storage-class %.40q is not the name of a class, such as STANDARD_IA", class)
	case strings.EqualFold(class, "GLACIER"), strings.EqualFold(class, "DEEP_ARCHIVE"):
		return fmt.Errorf("--s3-storage-class %s archives the objects, so they could not be read back; "+
			"use a class with immediate access, such as STANDARD_IA or GLACIER_IR", class)
	}
	return nil
}

// withCAFile returns a transport that trusts the certificates in a file, if there is one. It still
// trusts the system's CAs, because a credential service can have a public certificate.
func withCAFile(transport *http.Transport, file string) (*http.Transport, error) {
	if file == "" {
		return transport, nil
	}

	pem, err := usertext.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the object store's CA (--s3-ca or AWS_CA_BUNDLE): %w", err)
	}

	roots, err := x509.SystemCertPool()
	if err != nil { // the system has no usable CAs, so only the file's are trusted
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("read the object store's CA (--s3-ca or AWS_CA_BUNDLE): %s has no PEM certificate", file)
	}

	transport = transport.Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return transport, nil
}
