package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// defaultProfile is the section of a credentials file that is used if Config.Profile is empty.
const defaultProfile = "default"

// s3Credentials holds an access key ID, a secret key and an optional session token.
type s3Credentials struct{ accessKeyID, secretKey, sessionToken string }

// newCredentials returns a provider for the S3 credentials that c selects. The provider contacts a
// credential service only if c.UseRole is set.
func (c *Config) newCredentials(transport *http.Transport, now func() time.Time) (*credentials.Credentials, error) {
	if c.UseRole {
		if c.AccessKey != "" || c.SecretKey != "" || c.CredentialsFile != "" {
			return nil, errors.New("an IAM role (--s3-role) cannot be combined with an access key or a credentials " +
				"file (--s3-credentials); choose one")
		}

		role, err := newRoleCredentialsProvider(c.Region, transport, now)
		if err != nil {
			return nil, err
		}
		return credentials.New(role), nil
	}

	keys, err := c.loadS3Credentials()
	if err != nil {
		return nil, err
	}

	if c.AccessKey == "" {
		// Reread the file for each request only if it is a regular file. A pipe, such as
		// /dev/stdin, can be read only once.
		if info, err := os.Stat(c.CredentialsFile); err == nil && info.Mode().IsRegular() {
			return credentials.New(&credentialsFileProvider{config: *c, lastLoadedCredentials: keys}), nil
		}
	}

	return credentials.NewStaticV4(keys.accessKeyID, keys.secretKey, keys.sessionToken), nil
}

// credentialsFileProvider reads the credentials file for every request, because the file does not
// state when its credentials expire. It implements credentials.Provider; the minio client
// serializes the calls.
type credentialsFileProvider struct {
	config                Config
	lastLoadedCredentials s3Credentials
}

func (p *credentialsFileProvider) IsExpired() bool { return true }

// Retrieve returns the credentials in the file. If the file is missing or incomplete, it returns the
// previous credentials, because another program may be rewriting the file.
func (p *credentialsFileProvider) Retrieve() (credentials.Value, error) {
	if keys, err := p.config.loadS3Credentials(); err == nil {
		p.lastLoadedCredentials = keys
	}

	return credentials.Value{
		AccessKeyID:     p.lastLoadedCredentials.accessKeyID,
		SecretAccessKey: p.lastLoadedCredentials.secretKey,
		SessionToken:    p.lastLoadedCredentials.sessionToken,
		SignerType:      credentials.SignatureV4,
	}, nil
}

func (p *credentialsFileProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

func (c *Config) loadS3Credentials() (s3Credentials, error) {
	switch {
	case c.AccessKey != "" && c.SecretKey != "":
		return s3Credentials{c.AccessKey, c.SecretKey, c.SessionToken}, nil
	case c.AccessKey != "" || c.SecretKey != "":
		return s3Credentials{}, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	case c.CredentialsFile == "":
		return s3Credentials{}, errors.New("no credentials for the object store; set AWS_ACCESS_KEY_ID and " +
			"AWS_SECRET_ACCESS_KEY, pass a credentials file with --s3-credentials, or use an IAM role with --s3-role")
	}

	b, err := os.ReadFile(c.CredentialsFile)
	if err != nil {
		return s3Credentials{}, fmt.Errorf("read the object store credentials: %w; "+
			"fix the file, or use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead", err)
	}

	profile := cmp.Or(c.Profile, defaultProfile)
	k := parseCredentialsFile(string(b), profile)
	if k.accessKeyID == "" || k.secretKey == "" {
		return s3Credentials{}, fmt.Errorf(
			"read the object store credentials: %s must set aws_access_key_id and aws_secret_access_key under [%s]",
			c.CredentialsFile, profile)
	}
	return k, nil
}

// parseCredentialsFile returns the access keys under [profile] in a file such as
// ~/.aws/credentials. It ignores all other settings, such as credential_process.
func parseCredentialsFile(content, profile string) (keys s3Credentials) {
	within := false
	for line := range strings.Lines(strings.TrimPrefix(content, "\ufeff")) {
		line = strings.TrimSpace(line)
		if section, ok := strings.CutPrefix(line, "["); ok {
			section, _, _ = strings.Cut(section, "]")
			within = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(section), "profile ")) == profile
			continue
		}

		name, value, ok := strings.Cut(line, "=")
		if !ok || !within {
			continue
		}

		value = strings.TrimSpace(value)
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "aws_access_key_id":
			keys.accessKeyID = value
		case "aws_secret_access_key":
			keys.secretKey = value
		case "aws_session_token":
			keys.sessionToken = value
		}
	}
	return keys
}
