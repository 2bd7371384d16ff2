package tokens

import (
	"context"
	"log/slog"
	"net"
	"net/url"
	"strings"
)

// SubjectClaim is the default claim for the user name.
const SubjectClaim = "sub"

// Config determines which tokens are accepted. The zero value accepts none.
type Config struct {
	// Keys is the file or https URL of the JSON Web Key Set that verifies tokens. If it is empty,
	// no token is accepted.
	Keys string
	// Issuer is the required issuer (iss) of tokens. It must be set if Keys is.
	Issuer string
	// Audience must be among a token's audiences (aud), so that tokens for other services are
	// rejected. It must be set if Keys is.
	Audience string
	// UserClaim is the claim that holds the user name. The default is sub.
	UserClaim string
	// GroupsClaim is the claim that lists the user's groups, or a dotted path to it. If it is empty, tokens
	// have no groups.
	GroupsClaim string
	// Logger logs failures to load the keys. It must be set if Keys is.
	Logger *slog.Logger
}

// Validate calls reportf once for each configuration error. The messages name command-line flags.
func (c Config) Validate(reportf func(string, ...any)) {
	if c.Keys == "" {
		if c.Issuer != "" || c.Audience != "" || c.GroupsClaim != "" {
			reportf("--oauth-keys is missing: the node needs the issuer's signing keys to verify tokens")
		}
		return
	}

	if c.Issuer == "" {
		reportf("--oauth-issuer is missing: when --oauth-keys is set, you must also name the issuer whose " +
			"tokens the node accepts")
	}
	if c.Audience == "" {
		reportf("--oauth-audience is missing: when --oauth-keys is set, you must also set the audience (aud claim) " +
			"that the node expects in tokens")
	}

	if !isURL(c.Keys) {
		if _, err := c.loadKeys(context.Background()); err != nil {
			reportf("--oauth-keys: %v", err)
		}
		return
	}

	if !IsPrivateURL(c.Keys) {
		reportf("--oauth-keys %q: must be a file or an https:// URL", c.Keys)
	}
}

// IsPrivateURL reports whether text is an https URL, or an http URL on loopback.
func IsPrivateURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http" && isLoopback(u.Hostname()))
}

func isURL(keys string) bool { return strings.Contains(keys, "://") }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
