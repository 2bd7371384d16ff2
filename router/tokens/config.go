package tokens

import (
	"context"
	"log/slog"
	"net"
	"net/url"
	"strings"
)

// SubjectClaim names who a token is about, unless the configuration says otherwise.
const SubjectClaim = "sub"

// Config says which tokens are taken. The zero value takes none.
type Config struct {
	// Keys is the file or the URL (https) of the JSON Web Key Set with which tokens are signed. Empty = no token is taken.
	Keys string
	// Issuer is what tokens must have as their issuer (iss). Required with Keys.
	Issuer string
	// Audience is what must be among a token's audiences (aud), so that those for other services are refused. Required with Keys.
	Audience string
	// UserClaim is the claim that has the user's name. Empty = sub.
	UserClaim string
	// Logger hears of keys that can't be had. Required with Keys.
	Logger *slog.Logger
}

// Validate reports all faults, by the names of flags.
func (c Config) Validate(bad func(string, ...any)) {
	if c.Keys == "" {
		if c.Issuer != "" || c.Audience != "" {
			bad("--oauth-keys is missing: the node needs the issuer's signing keys to verify tokens")
		}
		return
	}
	if c.Issuer == "" {
		bad("--oauth-issuer is missing: when --oauth-keys is set, you must also name the issuer whose tokens the node accepts")
	}
	if c.Audience == "" {
		bad("--oauth-audience is missing: when --oauth-keys is set, you must also set the audience (aud claim) that the node expects in tokens")
	}
	if !isURL(c.Keys) {
		if _, err := c.load(context.Background()); err != nil {
			bad("--oauth-keys: %v", err)
		}
		return
	}
	u, err := url.Parse(c.Keys)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u.Hostname())) {
		bad("--oauth-keys %q: must be a file or an https:// URL", c.Keys)
	}
}

func isURL(keys string) bool { return strings.Contains(keys, "://") }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
