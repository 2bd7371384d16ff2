package kafka

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// loginCheckInterval is how often logins are revalidated. A connection stays open at most this long
// after the node learns of a password change.
const loginCheckInterval = time.Second

// passwordChangeTimeMax is how long a request that changes passwords exempts its connection from
// login revalidation.
const passwordChangeTimeMax = 30 * time.Second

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

// alterCredentials passes the connection to the handler as an admin.Conn.
func (l *listener) alterCredentials(
	ctx context.Context, c *conn, req *kmsg.AlterUserSCRAMCredentialsRequest,
) kmsg.Response {
	return l.admin.Security.AlterCredentials(ctx, c, req)
}

// BeginPasswordChange implements admin.Conn.
func (c *conn) BeginPasswordChange() {
	c.listener.server.logins.postponeRevalidation(&c.authSession, passwordChangeTimeMax)
}

// EndPasswordChange implements admin.Conn.
func (c *conn) EndPasswordChange() {
	c.listener.server.logins.postponeRevalidation(&c.authSession, loginCheckInterval)
}
