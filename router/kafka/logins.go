package kafka

import (
	"errors"
	"sync"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// loginsInterval is between two looks whether users are what they were: for so long at most a connection outlives a password, once the
// node has heard of another one.
const loginsInterval = time.Second

var (
	errPasswordChanged = errors.New("the connection's login is no longer valid: the user's password changed, or the user was deleted")
	errTokenExpired    = errors.New("the client's OAuth token expired")
)

// login is how long one holds.
type login struct {
	user  *metav1.User // by a password: for as long as the user has the same; nil = by a token
	until time.Time    // by a token
}

// ended says why a login holds no more.
func (l login) ended(now *metadata.Access, at time.Time) error {
	switch {
	case l.user == nil && !at.Before(l.until):
		return errTokenExpired
	case l.user != nil && !now.StillHolds(l.user):
		return errPasswordChanged
	}
	return nil
}

// logins are the connections whose clients have logged in by a password or a token.
type logins struct {
	mu sync.Mutex
	of map[*session]login
}

func (l *logins) enter(c *session, is login) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of[c] = is
}

func (l *logins) leave(c *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of, c)
}

// over returns the connections whose log-ins hold no more, with why.
func (l *logins) over(now *metadata.Access, at time.Time) map[*session]error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[*session]error{}
	for c, is := range l.of { // in any order: each ends by itself
		if err := is.ended(now, at); err != nil {
			all[c] = err
		}
	}
	return all
}

// watchLogins ends connections, also those that only wait for records.
func (s *Server) watchLogins() {
	look := time.NewTicker(loginsInterval)
	defer look.Stop()
	for {
		for c, why := range s.logins.over(s.Broker.Table().Meta.Access(), time.Now()) { // in any order, likewise
			s.complain(c.user.Host, why)
			c.end()
		}
		select {
		case <-look.C:
		case <-s.ctx.Done():
			return
		}
	}
}
