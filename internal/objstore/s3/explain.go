package s3

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"

	"github.com/minio/minio-go/v7"
)

// wrapErrorWithAdvice wraps an error from the object store with its likely cause and a suggested
// fix.
func (b *Bucket) wrapErrorWithAdvice(err error) error {
	if err == nil {
		return nil
	}

	var unreachable *url.Error
	var dial *net.OpError
	contacted := b.endpoint
	if errors.As(err, &unreachable) {
		// The host can differ from the endpoint's, because it can include the bucket and the region.
		if u, parseErr := url.Parse(unreachable.URL); parseErr == nil && u.Host != "" {
			contacted = u.Scheme + "://" + u.Host
		}
		err = unreachable.Err
	}

	if _, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err); isUnknownCA {
		return fmt.Errorf("the certificate of %s is not trusted; pass its CA with --s3-ca or AWS_CA_BUNDLE: %w",
			contacted, err)
	}
	if unreachable != nil || errors.As(err, &dial) {
		return fmt.Errorf("the object store at %s is unreachable: %w; check --s3-endpoint or AWS_ENDPOINT_URL",
			contacted, err)
	}

	var r minio.ErrorResponse
	if !errors.As(err, &r) {
		return err
	}
	if what := b.adviceForS3Error(&r); what != "" {
		return fmt.Errorf("%s (%s: %w)", what, r.Code, err)
	}
	if r.Code == "NoSuchKey" || r.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return fmt.Errorf("the object store at %s returned an error: %w (%s)", b.endpoint, err, r.Code)
}

// adviceForS3Error returns a description and a fix for an S3 error that the user can resolve. It
// returns "" for any other error.
func (b *Bucket) adviceForS3Error(r *minio.ErrorResponse) string {
	switch r.Code {
	case "NoSuchBucket":
		return fmt.Sprintf("bucket %s does not exist at %s; create the bucket or choose another one",
			b.bucketName, b.endpoint)
	case "InvalidAccessKeyId", "Unauthorized":
		return fmt.Sprintf("the object store at %s does not recognize the access key; check AWS_ACCESS_KEY_ID",
			b.endpoint)
	case "SignatureDoesNotMatch":
		return "the secret key does not match the access key; check AWS_SECRET_ACCESS_KEY"
	case "ExpiredToken", "InvalidToken":
		return "the object store credentials have expired or do not match AWS_SESSION_TOKEN; obtain new credentials. " +
			"To renew them without a restart, use --s3-credentials FILE or --s3-role"
	case "BadDigest":
		return fmt.Sprintf(
			"an upload was corrupted on its way to %s; check the network and any proxy, and try again",
			b.endpoint)
	case "RequestTimeTooSkewed", "RequestExpired":
		return "this machine's clock differs too much from the object store's clock; synchronize the clock"
	case "AccessDenied":
		return fmt.Sprintf("access to bucket %s was denied; the access key needs s3:ListBucket, s3:GetObject, "+
			"s3:PutObject and s3:DeleteObject, and with SSE-KMS kms:GenerateDataKey and kms:Decrypt. "+
			"If the bucket's policy requires an encryption header, set --s3-sse and --s3-sse-kms-key", b.bucketName)
	case "InvalidStorageClass":
		return fmt.Sprintf("the object store at %s has no storage class %s; check --s3-storage-class",
			b.endpoint, b.storageClass)
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "IllegalLocationConstraintException":
		if u, err := url.Parse(b.endpoint); err == nil && regionOfEndpoint(u) != "" {
			return fmt.Sprintf("bucket %s is not in the region of %s; use the endpoint of %s",
				b.bucketName, b.endpoint, cmp.Or(r.Region, "its region"))
		}
		if r.Region != "" {
			return fmt.Sprintf("bucket %s is in another region; set AWS_REGION=%s, or --s3-region if it is given",
				b.bucketName, r.Region)
		}
		return fmt.Sprintf("bucket %s is in another region; set AWS_REGION or --s3-region to its region", b.bucketName)
	case "InvalidObjectState":
		return "the object is archived; restore it, and remove the lifecycle rule or the Intelligent-Tiering " +
			"configuration that archives objects"
	case "InvalidBucketName":
		return fmt.Sprintf("%q is not a valid bucket name", b.bucketName)
	}
	return ""
}

// statusOf returns the HTTP status of an error, or 0 if there was no response. S3 reports some temporary
// errors with a status that does not show it, such as 200 for a failure to complete a multipart upload.
func statusOf(err error) int {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	switch response.Code {
	case "RequestTimeout", "SlowDown", "InternalError":
		return http.StatusServiceUnavailable
	}
	return response.StatusCode
}
