package tokens

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/multiraftd/multiraftd/router/access"
)

const (
	keyReloadInterval = 10 * time.Minute // time between periodic reloads of the keys
	// keyReloadRetryInterval is the delay after a failed key reload, and the minimum time between
	// reloads.
	keyReloadRetryInterval = 10 * time.Second
	// How far the token issuer's clock may be ahead of this node's clock.
	clockLeeway = 30 * time.Second
)

// allowedAlgorithms lists the accepted signature algorithms, all asymmetric. With a symmetric one,
// anyone who can verify a token could also forge one.
var allowedAlgorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384,
	jose.ES512, jose.EdDSA,
}

// Checker verifies JSON Web Tokens.
type Checker struct {
	cfg       Config
	keys      atomic.Pointer[[]jose.JSONWebKey] // nil until the first successful load
	reloadErr atomic.Pointer[error]             // of the latest load
	// ConsoleClientID is the audience of the web console's ID tokens, or empty. Set it before any check.
	ConsoleClientID string
	reloadRequests  chan struct{} // signaled when a token names an unknown key
}

// New returns a Checker. A key file is loaded immediately and must be valid. Keys from a URL are
// loaded later, by RunKeyReloadLoop.
func New(ctx context.Context, cfg Config) (*Checker, error) {
	if cfg.UserClaim == "" {
		cfg.UserClaim = SubjectClaim
	}
	c := &Checker{cfg: cfg, reloadRequests: make(chan struct{}, 1)}
	if isURL(cfg.Keys) {
		return c, nil
	}
	return c, c.reloadKeys(ctx)
}

func (c *Checker) reloadKeys(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, keySetFetchTimeout)
	defer cancel()
	keys, err := c.cfg.loadKeys(ctx)
	if err == nil {
		c.keys.Store(&keys)
	}
	c.reloadErr.Store(&err)
	return err
}

// ReloadError returns the error of the latest attempt to load the keys, or nil.
func (c *Checker) ReloadError() error {
	if err := c.reloadErr.Load(); err != nil && *err != nil {
		return fmt.Errorf("cannot load the signing keys from --oauth-keys: %w", *err)
	}
	return nil
}

// RunKeyReloadLoop reloads the keys periodically until ctx is done.
func (c *Checker) RunKeyReloadLoop(ctx context.Context) {
	for {
		next := keyReloadInterval
		if err := c.reloadKeys(ctx); err != nil && ctx.Err() == nil {
			next = keyReloadRetryInterval
			c.cfg.Logger.Warn("cannot load the OAuth signing keys; any previously loaded keys remain in use",
				"err", err)
		}

		if !c.waitUntilReloadDue(ctx, next) {
			return
		}
	}
}

// waitUntilReloadDue blocks until the keys should be reloaded: after the duration next, or when a
// token names an unknown key. It always waits at least keyReloadRetryInterval, so that clients
// cannot force frequent reloads. It returns false if ctx is done.
func (c *Checker) waitUntilReloadDue(ctx context.Context, next time.Duration) bool {
	soonest := time.NewTimer(keyReloadRetryInterval)
	latest := time.NewTimer(next)
	defer soonest.Stop()
	defer latest.Stop()

	select {
	case <-soonest.C:
	case <-ctx.Done():
		return false
	}

	select {
	case <-c.reloadRequests:
	case <-latest.C:
	case <-ctx.Done():
		return false
	}

	return true
}

// TokenIdentity is the user that a token identifies, with the token's expiry time.
type TokenIdentity struct {
	User      string
	ExpiresAt time.Time
	Groups    *access.Groups
}

// Apply returns the caller, logged in with the token.
func (id TokenIdentity) Apply(caller access.Caller) access.Caller {
	caller = caller.WithoutCredentials()
	caller.User, caller.Groups, caller.ExpiresAt = id.User, id.Groups, id.ExpiresAt
	return caller
}

// ErrInvalid is wrapped by every error that rejects a token. These errors are safe to send to the
// client.
var ErrInvalid = errors.New("invalid_token") // the error code of RFC 6750

// ErrKeysNotLoaded means that no token can be verified yet. The token itself may be valid.
var ErrKeysNotLoaded = errors.New(
	"cannot verify OAuth tokens: the node has not loaded the signing keys from --oauth-keys yet")

// HasKeys reports whether the signing keys have been loaded at least once.
func (c *Checker) HasKeys() bool { return c.keys.Load() != nil }

func invalidTokenError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Check verifies an access token and returns the user that it identifies.
func (c *Checker) Check(token string) (TokenIdentity, error) {
	t, err := c.verify(token, c.cfg.Audience, "--oauth-audience")
	if err != nil {
		return TokenIdentity{}, err
	}
	if c.ConsoleClientID != "" {
		if err := t.checkNotIDToken(c.ConsoleClientID); err != nil {
			return TokenIdentity{}, err
		}
	}
	return c.identityOf(t)
}

// CheckIDToken verifies the ID token of the console's sign-in that has sent the given nonce.
func (c *Checker) CheckIDToken(token, nonce string) (TokenIdentity, error) {
	t, err := c.verify(token, c.ConsoleClientID, "--oidc-client-id")
	if err != nil {
		return TokenIdentity{}, err
	}

	if party, isSet := t.claims["azp"]; t.claims["nonce"] != nonce || isSet && party != c.ConsoleClientID {
		return TokenIdentity{}, invalidTokenError("the ID token belongs to another sign-in (claims nonce and azp)")
	}
	return c.identityOf(t)
}

// verify checks a token's signature, times, issuer and audience.
func (c *Checker) verify(token, audience, audienceFlag string) (v verifiedToken, err error) {
	t, err := jwt.ParseSigned(token, allowedAlgorithms)
	if err != nil || len(t.Headers) != 1 {
		return v, invalidTokenError(
			"the token is not a JSON Web Token signed with an asymmetric algorithm (RS, PS, ES or EdDSA)")
	}

	if err := c.verifySignature(t, &v.claims); err != nil {
		return v, err
	}

	// Skipping verification is safe, because verifySignature has already checked the signature.
	if err := t.UnsafeClaimsWithoutVerification(&v.registered); err != nil {
		return v, invalidTokenError("cannot parse the token's claims: %v", err)
	}

	v.mediaType, _ = t.Headers[0].ExtraHeaders[jose.HeaderType].(string)
	return v, c.validateClaims(v.registered, audience, audienceFlag, time.Now())
}

// verifySignature checks the token's signature and, if it is valid, decodes the claims.
func (c *Checker) verifySignature(t *jwt.JSONWebToken, claims any) error {
	keys := c.keys.Load()
	if keys == nil {
		return ErrKeysNotLoaded
	}

	id := t.Headers[0].KeyID
	candidates := keysWithID(*keys, id)
	for _, k := range candidates {
		if (k.Algorithm == "" || k.Algorithm == t.Headers[0].Algorithm) && t.Claims(k.Key, claims) == nil {
			return nil
		}
	}

	if len(candidates) > 0 {
		return invalidTokenError("the token's signature is invalid")
	}

	select {
	case c.reloadRequests <- struct{}{}:
	default: // a reload is already requested
	}

	return invalidTokenError(
		"the token's signing key ID %.80q is unknown; the node will reload the issuer's signing keys within %v",
		id, keyReloadRetryInterval)
}

// validateClaims checks a token's validity period, issuer and audience.
func (c *Checker) validateClaims(claims jwt.Claims, audience, audienceFlag string, now time.Time) error {
	if claims.Expiry == nil {
		return invalidTokenError("the token has no expiration time (exp claim)")
	}
	if !now.Before(claims.Expiry.Time()) {
		return invalidTokenError("the token has expired")
	}

	err := claims.ValidateWithLeeway(
		jwt.Expected{Issuer: c.cfg.Issuer, AnyAudience: jwt.Audience{audience}, Time: now}, clockLeeway)
	switch {
	case errors.Is(err, jwt.ErrInvalidIssuer):
		return invalidTokenError("the token's issuer %.80q does not match --oauth-issuer", claims.Issuer)
	case errors.Is(err, jwt.ErrInvalidAudience):
		return invalidTokenError("the token's audience %.80q does not include the value of %s",
			[]string(claims.Audience), audienceFlag)
	case err != nil:
		return invalidTokenError("the token is not valid yet")
	}

	return nil
}
