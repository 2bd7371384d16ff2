package s3

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/multiraftd/multiraftd/internal/awscredentials"
)

// newCredentials returns a provider for the S3 credentials that c selects. The provider contacts a
// credential service only if c.UseRole is set.
func (c *Config) newCredentials(transport *http.Transport, now func() time.Time) (*awscredentials.Provider, error) {
	if c.UseRole {
		if c.AccessKey != "" || c.SecretKey != "" || c.CredentialsFile != "" {
			return nil, errors.New("an IAM role (--s3-role) cannot be combined with an access key or a credentials " +
				"file (--s3-credentials); choose one")
		}
		return awscredentials.OpenRole(c.Region, transport, now)
	}

	keys := awscredentials.Keys{AccessKeyID: c.AccessKey, SecretKey: c.SecretKey, SessionToken: c.SessionToken}
	provider, err := awscredentials.Static{Keys: keys, File: c.CredentialsFile, Profile: c.Profile}.Open()
	if errors.Is(err, awscredentials.ErrNotSet) {
		return nil, errors.New("no credentials for the object store; set AWS_ACCESS_KEY_ID and " +
			"AWS_SECRET_ACCESS_KEY, pass a credentials file with --s3-credentials, or use an IAM role with --s3-role")
	}
	if err != nil {
		return nil, fmt.Errorf("read the object store credentials: %w", err)
	}
	return provider, nil
}

// credentialRenewingTransport discards the cached credentials when the object store rejects a
// request, because they may have been revoked or have expired early. The next attempt then obtains
// new ones.
type credentialRenewingTransport struct {
	next              http.RoundTripper
	cachedCredentials *awscredentials.Provider
}

func (r credentialRenewingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.next.RoundTrip(req)
	// S3 reports ExpiredToken with status 400 and an unknown access key with status 403.
	if err == nil && (resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusForbidden) {
		r.cachedCredentials.Expire()
	}
	return resp, err
}
