package awscredentials

import (
	"cmp"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// KeysFromEnv returns the access keys in the environment variables, which may be empty.
func KeysFromEnv() Keys {
	return Keys{
		AccessKeyID:  strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID")),
		SecretKey:    strings.TrimSpace(os.Getenv("AWS_SECRET_ACCESS_KEY")),
		SessionToken: strings.TrimSpace(os.Getenv("AWS_SESSION_TOKEN")),
	}
}

// FileFromEnv returns AWS_SHARED_CREDENTIALS_FILE, or else ~/.aws/credentials if it exists, or else "".
func FileFromEnv() string {
	named := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	home, err := os.UserHomeDir()
	if named != "" || err != nil {
		return named
	}

	usual := filepath.Join(home, ".aws", "credentials")
	if _, err := os.Stat(usual); err != nil {
		return ""
	}
	return usual
}

// RegionFromEnv returns the region in the environment variables, which may be empty.
func RegionFromEnv() string { return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")) }

func stsEndpointFromEnv() string {
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
}

func hasWebIdentity() bool { return os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" }

// OpenDefault returns the first source that is configured: access keys in the environment, a web
// identity, the credentials file, the container's role, or the instance's role. It sends no request.
// Unlike in the SDK, an AWS_PROFILE without keys is an error, and does not select another identity.
func OpenDefault(transport *http.Transport) (*Provider, error) {
	static := Static{Keys: KeysFromEnv()}
	if !hasWebIdentity() {
		static.File, static.Profile = FileFromEnv(), os.Getenv("AWS_PROFILE")
	}

	provider, err := static.Open()
	if static.Profile == "" && (errors.Is(err, ErrNotSet) || errors.Is(err, errProfileHasNoKeys)) {
		return OpenRole(RegionFromEnv(), transport, time.Now)
	}
	return provider, err
}
