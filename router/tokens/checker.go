package tokens

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const (
	lookInterval  = 10 * time.Minute // between two looks at the keys
	retryInterval = 10 * time.Second // after one that has failed, and before one for a key that is unknown
	clockLeeway   = 30 * time.Second // by which the clock of who signs may be ahead
)

// algorithms are those whose signatures count. With the others whoever can check a token can make one, or nobody signs it.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Checker checks tokens.
type Checker struct {
	cfg    Config
	keys   atomic.Pointer[[]jose.JSONWebKey] // nil = there were none yet
	wanted chan struct{}                     // a token names a key that is unknown
}

// New returns a checker. Keys in a file must be there; those of an URL may come later.
func New(ctx context.Context, cfg Config) (*Checker, error) {
	if cfg.UserClaim == "" {
		cfg.UserClaim = SubjectClaim
	}
	c := &Checker{cfg: cfg, wanted: make(chan struct{}, 1)}
	if isURL(cfg.Keys) {
		return c, nil
	}
	return c, c.look(ctx)
}

func (c *Checker) look(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	keys, err := c.cfg.load(ctx)
	if err == nil {
		c.keys.Store(&keys)
	}
	return err
}

// Watch looks at the keys again and again, until ctx ends.
func (c *Checker) Watch(ctx context.Context) {
	for {
		next := lookInterval
		if err := c.look(ctx); err != nil && ctx.Err() == nil {
			next = retryInterval
			c.cfg.Logger.Warn("cannot load the OAuth signing keys; any previously loaded keys remain in use", "from", c.cfg.Keys, "err", err)
		}
		if !c.rest(ctx, next) {
			return
		}
	}
}

// rest waits until it is time for the next look, or somebody wants one. There is one in retryInterval at most, whatever tokens say.
func (c *Checker) rest(ctx context.Context, next time.Duration) bool {
	soonest, latest := time.NewTimer(retryInterval), time.NewTimer(next)
	defer soonest.Stop()
	defer latest.Stop()
	select {
	case <-soonest.C:
	case <-ctx.Done():
		return false
	}
	select {
	case <-c.wanted:
	case <-latest.C:
	case <-ctx.Done():
		return false
	}
	return true
}

// Holder is whom a token is about, and until when.
type Holder struct {
	User  string
	Until time.Time
}

// ErrInvalid is why a token is not taken. What it says may be told to who has sent it.
var ErrInvalid = errors.New("invalid_token") // as RFC 6750 calls it

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Check returns whom a token is about.
func (c *Checker) Check(token string) (h Holder, err error) {
	t, err := jwt.ParseSigned(token, algorithms)
	if err != nil || len(t.Headers) != 1 {
		return h, invalid("the token is not a JSON Web Token signed with an asymmetric algorithm (RS, PS, ES or EdDSA)")
	}
	all := map[string]any{}
	if err := c.verify(t, &all); err != nil {
		return h, err
	}
	var claims jwt.Claims
	if err := t.UnsafeClaimsWithoutVerification(&claims); err != nil { // the signature is right
		return h, invalid("cannot parse the token's claims: %v", err)
	}
	if err := c.judge(claims, time.Now()); err != nil {
		return h, err
	}
	name, ok := all[c.cfg.UserClaim].(string)
	if !ok || name == "" {
		return h, invalid("the token has no user name in claim %s", c.cfg.UserClaim)
	}
	return Holder{name, claims.Expiry.Time()}, nil
}

// verify reads the claims when the signature is right.
func (c *Checker) verify(t *jwt.JSONWebToken, claims any) error {
	keys := c.keys.Load()
	if keys == nil {
		return invalid("cannot verify the token: the node has not loaded the issuer's signing keys yet")
	}
	id := t.Headers[0].KeyID
	candidates := named(*keys, id)
	for _, k := range candidates {
		if (k.Algorithm == "" || k.Algorithm == t.Headers[0].Algorithm) && t.Claims(k.Key, claims) == nil {
			return nil
		}
	}
	if len(candidates) > 0 {
		return invalid("the token's signature is invalid")
	}
	select {
	case c.wanted <- struct{}{}:
	default: // it is known already
	}
	return invalid("the token's signing key ID %.80q is unknown; the node will reload the issuer's signing keys within %v", id, retryInterval)
}

// judge says what is wrong with the claims of a token.
func (c *Checker) judge(claims jwt.Claims, now time.Time) error {
	if claims.Expiry == nil {
		return invalid("the token has no expiration time (exp claim)")
	}
	if !now.Before(claims.Expiry.Time()) {
		return invalid("the token has expired")
	}
	err := claims.ValidateWithLeeway(jwt.Expected{Issuer: c.cfg.Issuer, AnyAudience: jwt.Audience{c.cfg.Audience}, Time: now}, clockLeeway)
	switch {
	case errors.Is(err, jwt.ErrInvalidIssuer):
		return invalid("the token's issuer %.80q does not match --oauth-issuer", claims.Issuer)
	case errors.Is(err, jwt.ErrInvalidAudience):
		return invalid("the token's audience %.80q does not include the value of --oauth-audience", []string(claims.Audience))
	case err != nil:
		return invalid("the token is not valid yet")
	}
	return nil
}
