package source

import (
	"context"
	"time"

	"golang.org/x/oauth2"
)

const (
	// tokenReuseMax limits how long logins fail after a token was revoked or its key was replaced.
	tokenReuseMax = 5 * time.Minute
	// tokenLifetimeAssumed applies if the endpoint reports no lifetime.
	tokenLifetimeAssumed  = 10 * time.Second
	tokenRetryIntervalMin = time.Second
)

// tokenCache shares a token among all connections. The first login after 80% of the token's lifetime
// renews it. Unlike oauth2.ReuseTokenSource, the cache keeps using a valid token if that fails.
type tokenCache struct {
	request func(context.Context) (*oauth2.Token, error)

	// lock guards the other fields. It is a channel, so that a waiting login can be canceled.
	lock          chan struct{}
	current       string
	expiresAt     time.Time
	nextRequestAt time.Time
	err           error // of the latest request
}

func newTokenCache(request func(context.Context) (*oauth2.Token, error)) *tokenCache {
	return &tokenCache{request: request, lock: make(chan struct{}, 1)}
}

func (c *tokenCache) token(ctx context.Context) (string, error) {
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return "", ctx.Err()
	}

	if !time.Now().Before(c.nextRequestAt) {
		c.renew(ctx)
	}
	if c.err != nil && !time.Now().Before(c.expiresAt) {
		return "", c.err
	}
	return c.current, nil
}

func (c *tokenCache) renew(ctx context.Context) {
	startedAt := time.Now()
	token, err := c.request(ctx)
	now := time.Now()

	c.err = err
	if err != nil {
		// The pause is as long as the attempt, so that logins do not queue up for an endpoint that hangs.
		c.nextRequestAt = now.Add(max(tokenRetryIntervalMin, now.Sub(startedAt)))
		return
	}

	lifetime := tokenLifetimeAssumed
	if !token.Expiry.IsZero() {
		lifetime = token.Expiry.Sub(now)
	}

	c.current = token.AccessToken
	c.expiresAt = startedAt.Add(lifetime)
	c.nextRequestAt = startedAt.Add(min(lifetime/5*4, tokenReuseMax))
}
