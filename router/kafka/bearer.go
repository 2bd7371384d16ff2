package kafka

import (
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/tokens"
)

const bearer = "OAUTHBEARER" // SASL's mechanism that shows a token, whoever has which can be its holder

// proveBearer logs in whom a token is about, until that expires. The client is told when, and logs in again on the same connection before,
// as the same user (KIP-368).
func (s *session) proveBearer(message []byte) error {
	if len(message) > tokenBytesMax {
		return fmt.Errorf("%w: the token has %d bytes, and the limit is %d", tokens.ErrInvalid, len(message), tokenBytesMax)
	}
	token, as, err := tokens.Carried(message)
	if err != nil {
		return err
	}
	h, err := s.server.Tokens.Check(token)
	if err != nil {
		return err
	}
	if err := metadata.ValidateUserName(h.User); err != nil {
		return fmt.Errorf("%w: the user claim is not a valid user name: %w", tokens.ErrInvalid, err)
	}
	switch {
	case as != "" && as != h.User:
		return fmt.Errorf("the OAuth token is for user %s, but the client requested the SASL authorization ID %.80q", h.User, as)
	case !s.until.IsZero() && s.user.User != h.User:
		return fmt.Errorf("the connection is authenticated as %s and cannot reauthenticate as %s", s.user.User, h.User)
	}
	s.proof, s.until = proof{}, h.Until
	s.user.User = h.User
	s.as = access.With(s.as, s.user)
	s.server.logins.enter(s, login{until: h.Until})
	return nil
}

// lifetime is for how long a log-in holds, as clients are told; 0 = until the user changes.
func (s *session) lifetime() int64 {
	if s.until.IsZero() {
		return 0
	}
	return max(1, time.Until(s.until).Milliseconds())
}
