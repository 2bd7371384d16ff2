package kafka

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	plain = "PLAIN" // SASL's mechanism that shows the password itself

	tokenBytesMax = 64 << 10               // of what a client shows in one step
	tokenTimeout  = 10 * time.Second       // for the next step, where it comes without Kafka's header
	farewellTime  = 100 * time.Millisecond // after a log-in that has failed: who tries passwords waits too
)

// proof is how far a client has come with proving who it is.
type proof struct {
	mechanism string // that the handshake has named; empty = there was none
	bare      bool   // what follows comes without Kafka's header, as after a handshake of version 0
	exchange  *scram.Exchange
	user      *metav1.User // whom the exchange is about, as it was when that began; nil = there is none
	claimed   string       // whose name the client has given
	failed    error        // why nothing more is read
}

// callerOn is who a client is before it has logged in: whom its certificate names, or nobody.
func callerOn(c net.Conn) access.Caller {
	var who access.Caller
	if host, _, err := net.SplitHostPort(c.RemoteAddr().String()); err == nil {
		who.Host = host
	}
	if t, ok := c.(*tls.Conn); ok {
		if shown := t.ConnectionState().PeerCertificates; len(shown) > 0 {
			who.User = shown[0].Subject.CommonName
		}
	}
	return who
}

// mechanisms are those that the client may log in by. Passwords themselves, and tokens, are not taken in plaintext from other hosts, and who
// asks first never sends one.
func (c *conn) mechanisms() []string {
	all := []string{string(scram.SHA512), string(scram.SHA256)}
	if _, encrypted := c.Conn.(*tls.Conn); encrypted || net.ParseIP(c.user.Host).IsLoopback() {
		all = append(all, plain)
		if c.Tokens != nil {
			all = append(all, bearer)
		}
	}
	return all
}

// handshake names the mechanism. It is begun in the order of requests, since it decides how the next one is read.
func (c *conn) handshake(_ context.Context, r kmsg.Request) answer {
	req, resp := r.(*kmsg.SASLHandshakeRequest), kmsg.NewPtrSASLHandshakeResponse()
	resp.SupportedMechanisms = c.mechanisms()
	switch {
	case c.user.Login != nil || c.proof.mechanism != "" || !c.until.IsZero() && req.Mechanism != bearer:
		resp.ErrorCode = kerr.IllegalSaslState.Code
	case !slices.Contains(resp.SupportedMechanisms, req.Mechanism):
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
	default:
		c.proof = proof{mechanism: req.Mechanism, bare: req.Version == 0}
	}
	return func(context.Context) kmsg.Response { return resp }
}

func (c *conn) authenticate(ctx context.Context, r kmsg.Request) answer {
	return c.take(ctx, r.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
}

// take takes the next step of a log-in, before anything else is read. What fails is said once, and ends the connection.
func (c *conn) take(ctx context.Context, token []byte) answer {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	var err error
	if resp.SASLAuthBytes, err = c.prove(token); err != nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, kmsg.StringPtr(err.Error())
		c.proof.failed = fmt.Errorf("authentication failed: %w", err)
		c.Gate.Note(access.Event{Who: access.Caller{User: c.proof.claimed, Host: c.user.Host}, Act: "log in", Decision: access.Refused, Why: err})
		guard.Offend(ctx)
	}
	resp.SessionLifetimeMillis = c.lifetime()
	return func(context.Context) kmsg.Response { return resp }
}

func (c *conn) prove(token []byte) (reply []byte, err error) {
	p := &c.proof
	switch m := scram.Mechanism(p.mechanism); {
	case p.mechanism == "":
		return nil, errors.New("the client must send SaslHandshake before SaslAuthenticate")
	case p.mechanism == plain:
		return nil, c.provePlain(token)
	case p.mechanism == bearer:
		return nil, c.proveBearer(token)
	case p.exchange == nil:
		if p.exchange, err = scram.Begin(m, token); err != nil {
			return nil, err
		}
		p.claimed = p.exchange.User()
		p.user, _ = c.Seam.Table().Meta.Access().User(p.claimed) // before its keys: the log-in must not outlive the password that it is by
		_, keys := c.Passwords.Keys(p.claimed, m)
		return p.exchange.Challenge(keys, rand.Text()), nil
	}
	reply, err = p.exchange.Finish(token)
	if errors.Is(err, scram.ErrRefused) || err == nil && p.user == nil {
		err = access.ErrLogin
	}
	if err == nil {
		c.loggedIn(p.user)
	}
	return reply, err
}

// provePlain reads whom the client wants to be, who it is, and the password, with a zero between them.
func (c *conn) provePlain(token []byte) error {
	parts := strings.Split(string(token), "\x00")
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
		return errors.New("invalid SASL PLAIN message: a user name and a password are required; the authorization ID, if set, must equal the user name")
	}
	c.proof.claimed = parts[1]
	user, err := c.Passwords.Check(parts[1], parts[2])
	if err == nil {
		c.loggedIn(user)
	}
	return err
}

// loggedIn has what the client asks for from now on happen for a user, until that has another password.
func (c *conn) loggedIn(user *metav1.User) {
	c.proof = proof{}
	c.user.User, c.user.Login = user.GetName(), user
	c.as = access.With(c.as, c.user)
	c.logins.enter(c, login{user: user})
}

// nextToken reads a step of a log-in that comes without Kafka's header.
func (c *conn) nextToken(ctx context.Context) (r request, err error) {
	r.bare = true
	var prefix [4]byte
	if _, err := c.read(prefix[:], tokenTimeout); err != nil {
		return r, err
	}
	size := int(binary.BigEndian.Uint32(prefix[:]))
	if size > tokenBytesMax {
		return r, fmt.Errorf("SASL message of %d bytes exceeds the limit of %d bytes", size, tokenBytesMax)
	}
	r.held = size
	if err := c.in.Take(ctx, r.held); err != nil {
		return r, err
	}
	r.body = make([]byte, size)
	_, err = c.read(r.body, tokenTimeout)
	return r, err
}

// sendToken answers such a step. That it has failed can't be said there.
func (c *conn) sendToken(resp *kmsg.SASLAuthenticateResponse) error {
	if resp.ErrorCode != 0 {
		return nil
	}
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(resp.SASLAuthBytes))), resp.SASLAuthBytes...))
	return err
}
