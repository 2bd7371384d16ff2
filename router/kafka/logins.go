package kafka

import (
	"errors"
	"fmt"
	"sync"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/tokens"
)

// loginCheckInterval is how often logins are revalidated. A connection stays open at most this long
// after the node learns of a password change.
const loginCheckInterval = time.Second

var (
	errPasswordChanged = errors.New(
		"the connection's login is no longer valid: the user's password changed, or the user was deleted")
	errTokenExpired  = errors.New("the client's OAuth token expired")
	errLoginRequired = errors.New("the cluster now requires authentication, and the client has not logged in")
)

// activeLogin holds the data needed to check that a connection's login is still valid.
type activeLogin struct {
	// userAtLogin is the user's metadata at the time of a password login. It is nil for a token
	// login.
	userAtLogin *metav1.User
	tokenExpiry time.Time // expiry time of the OAuth token, if the login used one
	anonymous   bool      // the client sends requests without having logged in
	// keepOpenUntil is the time until which the connection stays open even if its login is invalid.
	// A client that changes its own password can thus still receive the response. The client's
	// other requests are denied meanwhile.
	keepOpenUntil time.Time
}

// validate returns an error if the token has expired, the password has changed or the user was
// deleted. For an anonymous client, it returns an error if the cluster requires authentication.
func (l activeLogin) validate(users *metadata.Access, at time.Time) error {
	switch {
	case l.anonymous && users.AuthenticationRequired():
		return errLoginRequired
	case !l.anonymous && l.userAtLogin == nil && !at.Before(l.tokenExpiry):
		return errTokenExpired
	case l.userAtLogin != nil && !at.Before(l.keepOpenUntil) && !users.StillHolds(l.userAtLogin):
		return errPasswordChanged
	}
	return nil
}

// loginRegistry tracks the connections whose login can become invalid: those that used a password
// or an OAuth token, and anonymous ones.
type loginRegistry struct {
	mu        sync.Mutex
	bySession map[*authSession]activeLogin
}

func (l *loginRegistry) add(c *authSession, entry activeLogin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bySession[c] = entry
}

func (l *loginRegistry) remove(c *authSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.bySession, c)
}

// postponeRevalidation exempts the connection of c from login revalidation for the duration d, so
// that a password change does not close it during that time.
func (l *loginRegistry) postponeRevalidation(c *authSession, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if entry, ok := l.bySession[c]; ok {
		entry.keepOpenUntil = time.Now().Add(d)
		l.bySession[c] = entry
	}
}

// expiredSessions returns the sessions whose login is no longer valid, each with the reason.
func (l *loginRegistry) expiredSessions(users *metadata.Access, at time.Time) map[*authSession]error {
	l.mu.Lock()
	defer l.mu.Unlock()

	all := map[*authSession]error{}
	for c, entry := range l.bySession { // order does not matter: sessions are independent
		if err := entry.validate(users, at); err != nil {
			all[c] = err
		}
	}
	return all
}

// closeExpiredLoginsLoop periodically closes the connections whose login is no longer valid. Unlike
// a check on each request, this also closes a connection whose Fetch is waiting for records.
func (s *Server) closeExpiredLoginsLoop() {
	ticker := time.NewTicker(loginCheckInterval)
	defer ticker.Stop()

	for {
		// Map order does not matter, because sessions are independent.
		for c, why := range s.logins.expiredSessions(s.Broker.Table().Meta.Access(), time.Now()) {
			s.logDisconnect(c.caller.Host, why)
			c.closeConn()
		}

		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
	}
}

const mechanismOAuthBearer = "OAUTHBEARER" // SASL mechanism that sends an OAuth bearer token

// authenticateBearer authenticates the connection with an OAuth token. The session lasts until the
// token expires. To keep the connection, the client must reauthenticate as the same user before
// then (KIP-368).
func (s *authSession) authenticateBearer(message []byte) error {
	if len(message) > saslMessageBytesMax {
		return fmt.Errorf("%w: the token has %d bytes, and the limit is %d",
			tokens.ErrInvalid, len(message), saslMessageBytesMax)
	}

	token, authzID, err := tokens.ParseOAuthBearer(message)
	if err != nil {
		return err
	}

	h, err := s.server.OAuthTokenChecker.Check(token)
	if err != nil {
		return err
	}
	if err := metadata.ValidatePrincipalName(h.User); err != nil {
		return fmt.Errorf("%w: the user claim is not a valid user name: %w", tokens.ErrInvalid, err)
	}

	switch {
	case authzID != "" && authzID != h.User:
		return fmt.Errorf("the OAuth token is for user %s, but the client requested the SASL authorization ID %.80q",
			h.User, authzID)
	case !s.tokenExpiry.IsZero() && s.caller.User != h.User:
		return fmt.Errorf("the connection is authenticated as %s and cannot reauthenticate as %s",
			s.caller.User, h.User)
	}

	s.sasl = saslState{}
	s.tokenExpiry = h.ExpiresAt
	s.caller.User = h.User
	s.callerCtx = access.ContextWithCaller(s.callerCtx, s.caller)
	s.server.logins.add(s, activeLogin{tokenExpiry: h.ExpiresAt})
	return nil
}

// remainingLifetimeMillis returns the remaining session lifetime for a SaslAuthenticate response.
// It returns 0 if the session has no expiry time.
func (s *authSession) remainingLifetimeMillis() int64 {
	if s.tokenExpiry.IsZero() {
		return 0
	}
	return max(1, time.Until(s.tokenExpiry).Milliseconds())
}
