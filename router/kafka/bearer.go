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
func (c *conn) proveBearer(message []byte) error {
	if len(message) > tokenBytesMax {
		return fmt.Errorf("%w: the token has %d bytes, and the limit is %d", tokens.ErrInvalid, len(message), tokenBytesMax)
	}
	token, as, err := tokens.Carried(message)
	if err != nil {
		return err
	}
	h, err := c.Tokens.Check(token)
	if err != nil {
		return err
	}
	if err := metadata.ValidateUserName(h.User); err != nil {
		return fmt.Errorf("%w: the user claim is not a valid user name: %w", tokens.ErrInvalid, err)
	}
	switch {
	case as != "" && as != h.User:
		return fmt.Errorf("the OAuth token is for user %s, but the client requested the SASL authorization ID %.80q", h.User, as)
	case !c.until.IsZero() && c.user.User != h.User:
		return fmt.Errorf("the connection is authenticated as %s and cannot reauthenticate as %s", c.user.User, h.User)
	}
	c.proof, c.until = proof{}, h.Until
	c.user.User = h.User
	c.as = access.With(c.as, c.user)
	c.logins.enter(c, login{until: h.Until})
	return nil
}

// lifetime is for how long a log-in holds, as clients are told; 0 = until the user changes.
func (c *conn) lifetime() int64 {
	if c.until.IsZero() {
		return 0
	}
	return max(1, time.Until(c.until).Milliseconds())
}
