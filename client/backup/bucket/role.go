package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// roleCredentialsTimeout limits one attempt to obtain the credentials of a role.
	roleCredentialsTimeout = 10 * time.Second
	// roleRenewalRetryInterval is the wait after a failed renewal before the next attempt, while
	// the current credentials are still valid.
	roleRenewalRetryInterval = 30 * time.Second
	// credentialResponseBytesMax limits the body of a response from a credential service.
	credentialResponseBytesMax = 1 << 20
)

// roleCredentialService is a service that issues temporary credentials for an IAM role.
type roleCredentialService struct {
	name     string // for error messages
	endpoint string // empty selects the minio client's default for the service
	// isRemote is true if requests to the service may go through the HTTP proxy. It is false for a
	// loopback or link-local address. For such an address, a proxy would see the credentials, or
	// would fetch those of its own machine instead.
	isRemote bool
}

// credentialServiceFromEnv returns the credential service that the AWS environment variables
// select. The cases must be in the same order as in minio's credentials.IAM, which reads the same
// variables.
func credentialServiceFromEnv() (roleCredentialService, error) {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return roleCredentialService{
			name:     "STS with the token in AWS_WEB_IDENTITY_TOKEN_FILE",
			endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL")),
			isRemote: true,
		}, nil
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" ||
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return roleCredentialService{name: "the container credentials endpoint"}, nil
	case strings.EqualFold(strings.TrimSpace(os.Getenv("AWS_EC2_METADATA_DISABLED")), "true"):
		return roleCredentialService{}, errors.New(
			"cannot use an IAM role: AWS_EC2_METADATA_DISABLED is true, and neither a web identity nor container " +
				"credentials are configured")
	}

	return roleCredentialService{
		name:     "the instance metadata service",
		endpoint: strings.TrimRight(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/"),
	}, nil
}

// roleCredentialsProvider obtains the temporary credentials of an IAM role, and renews them when
// 80% of their lifetime has passed. It implements credentials.Provider; the minio client serializes
// the calls.
type roleCredentialsProvider struct {
	serviceName          string
	iam                  credentials.IAM
	now                  func() time.Time
	currentCredentials   credentials.Value
	nextRenewalAttemptAt time.Time // after a failed renewal, the time of the next attempt
}

// newRoleCredentialsProvider returns a provider for the role that the environment selects. It sends
// no request.
func newRoleCredentialsProvider(
	region string, transport *http.Transport, now func() time.Time,
) (*roleCredentialsProvider, error) {
	service, err := credentialServiceFromEnv()
	if err != nil {
		return nil, err
	}

	transport = transport.Clone()
	// Do not keep idle connections, because credentials are renewed many minutes apart.
	transport.DisableKeepAlives = true
	if !service.isRemote {
		transport.Proxy = nil
	}

	// Redirects are not followed, because they would send the request's token to another address.
	client := &http.Client{
		Transport:     responseSizeLimiter{transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	iam := credentials.IAM{
		Expiry:   credentials.Expiry{CurrentTime: now},
		Client:   client,
		Endpoint: service.endpoint,
		Region:   region,
	}
	return &roleCredentialsProvider{serviceName: service.name, iam: iam, now: now}, nil
}

func (p *roleCredentialsProvider) IsExpired() bool {
	return p.iam.IsExpired() &&
		(!p.now().Before(p.nextRenewalAttemptAt) || !p.now().Before(p.currentCredentials.Expiration))
}

// Retrieve requests new credentials. If that fails, it returns the current ones until they expire,
// so that a brief outage of the service does not fail a backup.
func (p *roleCredentialsProvider) Retrieve() (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), roleCredentialsTimeout)
	defer cancel()

	renewed, err := p.iam.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	if err == nil && (renewed.AccessKeyID == "" || renewed.SecretAccessKey == "") {
		p.iam.SetExpiration(time.Time{}, 0)
		err = errors.New("the response contains no access key")
	}

	switch {
	case err == nil:
		p.currentCredentials = renewed
		p.nextRenewalAttemptAt = time.Time{}
	case p.now().Before(p.currentCredentials.Expiration):
		p.nextRenewalAttemptAt = p.now().Add(roleRenewalRetryInterval)
	default:
		// Use %v instead of %w, so that callers cannot match the cause. They would mistake a
		// missing token file for a missing backup, and an unreachable credential service for an
		// unreachable object store.
		return credentials.Value{}, fmt.Errorf("cannot obtain the credentials of an IAM role from %s: %v",
			p.serviceName, err)
	}

	return p.currentCredentials, nil
}

func (p *roleCredentialsProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

// responseSizeLimiter fails the read of a response body that exceeds credentialResponseBytesMax.
type responseSizeLimiter struct{ next http.RoundTripper }

func (l responseSizeLimiter) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := l.next.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, credentialResponseBytesMax)
	}
	return resp, err
}

// credentialRenewingTransport discards the cached credentials when the object store rejects a
// request, because they may have been revoked or have expired early. The next attempt then obtains
// new ones.
type credentialRenewingTransport struct {
	next              http.RoundTripper
	cachedCredentials *credentials.Credentials
}

func (r credentialRenewingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.next.RoundTrip(req)
	// S3 reports ExpiredToken with status 400 and an unknown access key with status 403.
	if err == nil && (resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusForbidden) {
		r.cachedCredentials.Expire()
	}
	return resp, err
}
