package awscredentials

import (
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
	// ResponseBytesMax limits the body of a response from a credential service.
	ResponseBytesMax = 1 << 20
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
	case hasWebIdentity():
		return roleCredentialService{
			name:     "STS with the token in AWS_WEB_IDENTITY_TOKEN_FILE",
			endpoint: stsEndpointFromEnv(),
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

// OpenRole returns a provider for the role that the environment selects. It sends no request.
func OpenRole(region string, transport *http.Transport, now func() time.Time) (*Provider, error) {
	service, err := credentialServiceFromEnv()
	if err != nil {
		return nil, err
	}

	iam := &credentials.IAM{
		Expiry:   credentials.Expiry{CurrentTime: now},
		Client:   service.newClient(transport),
		Endpoint: service.endpoint,
		Region:   region,
	}
	return credentials.New(&roleCredentialsProvider{
		serviceName: service.name, request: iam.RetrieveWithCredContext, expiry: &iam.Expiry, now: now,
	}), nil
}

func (s roleCredentialService) newClient(transport *http.Transport) *http.Client {
	transport = transport.Clone()
	// Do not keep idle connections, because credentials are renewed many minutes apart.
	transport.DisableKeepAlives = true
	if !s.isRemote {
		transport.Proxy = nil
	}

	// Redirects are not followed, because they would send the request's token to another address.
	return &http.Client{
		Transport:     responseSizeLimiter{transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// roleCredentialsProvider obtains the temporary credentials of an IAM role, and renews them when
// 80% of their lifetime has passed. It implements credentials.Provider; the minio client serializes
// the calls.
type roleCredentialsProvider struct {
	serviceName          string
	request              func(*credentials.CredContext) (credentials.Value, error)
	expiry               *credentials.Expiry // set by request
	now                  func() time.Time
	currentCredentials   credentials.Value
	nextRenewalAttemptAt time.Time // after a failed renewal, the time of the next attempt
}

func (p *roleCredentialsProvider) IsExpired() bool {
	return p.expiry.IsExpired() &&
		(!p.now().Before(p.nextRenewalAttemptAt) || !p.now().Before(p.currentCredentials.Expiration))
}

// Retrieve requests new credentials. If that fails, it returns the current ones until they expire,
// so that a brief outage of the service does not fail a backup or a login.
func (p *roleCredentialsProvider) Retrieve() (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(context.Background(), roleCredentialsTimeout)
	defer cancel()

	renewed, err := p.request(&credentials.CredContext{Context: ctx})
	if err == nil && (renewed.AccessKeyID == "" || renewed.SecretAccessKey == "") {
		p.expiry.SetExpiration(time.Time{}, 0)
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

// responseSizeLimiter fails the read of a response body that exceeds ResponseBytesMax.
type responseSizeLimiter struct{ next http.RoundTripper }

func (l responseSizeLimiter) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := l.next.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, ResponseBytesMax)
	}
	return resp, err
}
