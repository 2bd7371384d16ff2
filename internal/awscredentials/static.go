package awscredentials

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// defaultProfile is the section of a credentials file that is used if Static.Profile is empty.
const defaultProfile = "default"

// Keys holds an access key ID, a secret key and an optional session token.
type Keys struct{ AccessKeyID, SecretKey, SessionToken string }

// Provider caches and renews credentials. It is safe for concurrent use.
type Provider = credentials.Credentials

// CurrentKeys returns the provider's keys, after renewing them if that is due.
func CurrentKeys(p *Provider) (Keys, error) {
	value, err := p.GetWithContext(nil)
	return Keys{value.AccessKeyID, value.SecretAccessKey, value.SessionToken}, err
}

// Static selects credentials that need no service: Keys if they are set, or else a profile in a file
// with the format of ~/.aws/credentials.
type Static struct {
	Keys
	File, Profile string
}

// Open loads the credentials. It returns ErrNotSet if s has neither keys nor a file.
func (s Static) Open() (*Provider, error) {
	keys, err := s.load()
	if err != nil {
		return nil, err
	}

	if s.AccessKeyID == "" {
		// Reread the file for each request only if it is a regular file. A pipe, such as
		// /dev/stdin, can be read only once.
		if info, err := os.Stat(s.File); err == nil && info.Mode().IsRegular() {
			return credentials.New(&credentialsFileProvider{source: s, lastLoadedCredentials: keys}), nil
		}
	}

	return credentials.NewStaticV4(keys.AccessKeyID, keys.SecretKey, keys.SessionToken), nil
}

// credentialsFileProvider reads the credentials file for every request, because the file does not
// state when its credentials expire. It implements credentials.Provider; the minio client
// serializes the calls.
type credentialsFileProvider struct {
	source                Static
	lastLoadedCredentials Keys
}

func (p *credentialsFileProvider) IsExpired() bool { return true }

// Retrieve returns the credentials in the file. If the file is missing or incomplete, it returns the
// previous credentials, because another program may be rewriting the file.
func (p *credentialsFileProvider) Retrieve() (credentials.Value, error) {
	if keys, err := p.source.load(); err == nil {
		p.lastLoadedCredentials = keys
	}

	return credentials.Value{
		AccessKeyID:     p.lastLoadedCredentials.AccessKeyID,
		SecretAccessKey: p.lastLoadedCredentials.SecretKey,
		SessionToken:    p.lastLoadedCredentials.SessionToken,
		SignerType:      credentials.SignatureV4,
	}, nil
}

func (p *credentialsFileProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

func (s Static) load() (Keys, error) {
	switch {
	case s.AccessKeyID != "" && s.SecretKey != "":
		return s.Keys, nil
	case s.AccessKeyID != "" || s.SecretKey != "":
		return Keys{}, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	case s.File == "":
		return Keys{}, ErrNotSet
	}

	b, err := usertext.ReadFile(s.File)
	if err != nil {
		return Keys{}, fmt.Errorf("%w; fix the file, or use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead", err)
	}

	profile := cmp.Or(s.Profile, defaultProfile)
	k := parseCredentialsFile(string(b), profile)
	if k.AccessKeyID == "" || k.SecretKey == "" {
		return Keys{}, fmt.Errorf("%s %w under [%s]", s.File, errProfileHasNoKeys, profile)
	}
	return k, nil
}

// valueBeforeComment matches a quoted value, or else the text up to a comment. A comment must follow white
// space, because stores such as MinIO allow # and ; in a secret key.
var valueBeforeComment = regexp.MustCompile(`^(?:"[^"]*"|'[^']*'|\S*(?:\s+[^\s#;]\S*)*)`)

// parseCredentialsFile returns the access keys under [profile] in a file such as
// ~/.aws/credentials. It ignores all other settings, such as credential_process.
func parseCredentialsFile(content, profile string) (keys Keys) {
	within := false
	for line := range strings.Lines(content) {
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

		value = usertext.TrimToken(valueBeforeComment.FindString(strings.TrimSpace(value)))
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "aws_access_key_id":
			keys.AccessKeyID = value
		case "aws_secret_access_key":
			keys.SecretKey = value
		case "aws_session_token":
			keys.SessionToken = value
		}
	}
	return keys
}
