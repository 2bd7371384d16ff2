package kafka

import (
	"context"
	"crypto/rand"
	"crypto/tls"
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

// session holds the authentication state of one connection and runs its SASL exchange.
type session struct {
	server    *Server
	encrypted bool // the connection uses TLS
	// user is who the client is, and as the context of what it asks for, which says so. Who reads the requests changes them.
	user  access.Caller
	as    context.Context
	proof proof
	until time.Time          // who has logged in by a token may stay; zero = another way, or not at all
	end   context.CancelFunc // the connection
}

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
func (s *session) mechanisms() []string {
	all := []string{string(scram.SHA512), string(scram.SHA256)}
	if s.encrypted || net.ParseIP(s.user.Host).IsLoopback() {
		all = append(all, plain)
		if s.server.Tokens != nil {
			all = append(all, bearer)
		}
	}
	return all
}

// handshake names the mechanism. It is begun in the order of requests, since it decides how the next one is read.
func (s *session) handshake(r kmsg.Request) answer {
	req, resp := r.(*kmsg.SASLHandshakeRequest), kmsg.NewPtrSASLHandshakeResponse()
	resp.SupportedMechanisms = s.mechanisms()
	switch {
	case s.user.Login != nil || s.proof.mechanism != "" || !s.until.IsZero() && req.Mechanism != bearer:
		resp.ErrorCode = kerr.IllegalSaslState.Code
	case !slices.Contains(resp.SupportedMechanisms, req.Mechanism):
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
	default:
		s.proof = proof{mechanism: req.Mechanism, bare: req.Version == 0}
	}
	return func(context.Context) kmsg.Response { return resp }
}

func beginHandshake(_ context.Context, c *conn, r kmsg.Request) answer { return c.session.handshake(r) }

func beginAuthenticate(ctx context.Context, c *conn, r kmsg.Request) answer {
	return c.session.take(ctx, r.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
}

// take takes the next step of a log-in, before anything else is read. What fails is said once, and ends the connection.
func (s *session) take(ctx context.Context, token []byte) answer {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	var err error
	if resp.SASLAuthBytes, err = s.prove(token); err != nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, kmsg.StringPtr(err.Error())
		s.proof.failed = fmt.Errorf("authentication failed: %w", err)
		s.server.Gate.Note(access.Event{Who: access.Caller{User: s.proof.claimed, Host: s.user.Host}, Act: "log in", Decision: access.Refused, Why: err})
		guard.Offend(ctx)
	}
	resp.SessionLifetimeMillis = s.lifetime()
	return func(context.Context) kmsg.Response { return resp }
}

func (s *session) prove(token []byte) (reply []byte, err error) {
	p := &s.proof
	switch m := scram.Mechanism(p.mechanism); {
	case p.mechanism == "":
		return nil, errors.New("the client must send SaslHandshake before SaslAuthenticate")
	case p.mechanism == plain:
		return nil, s.provePlain(token)
	case p.mechanism == bearer:
		return nil, s.proveBearer(token)
	case p.exchange == nil:
		if p.exchange, err = scram.Begin(m, token); err != nil {
			return nil, err
		}
		p.claimed = p.exchange.User()
		p.user, _ = s.server.Broker.Table().Meta.Access().User(p.claimed) // before its keys: the log-in must not outlive the password that it is by
		_, keys := s.server.Passwords.Keys(p.claimed, m)
		return p.exchange.Challenge(keys, rand.Text()), nil
	}
	reply, err = p.exchange.Finish(token)
	if errors.Is(err, scram.ErrRefused) || err == nil && p.user == nil {
		err = access.ErrLogin
	}
	if err == nil {
		s.loggedIn(p.user)
	}
	return reply, err
}

// provePlain reads whom the client wants to be, who it is, and the password, with a zero between them.
func (s *session) provePlain(token []byte) error {
	parts := strings.Split(string(token), "\x00")
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
		return errors.New("invalid SASL PLAIN message: a user name and a password are required; the authorization ID, if set, must equal the user name")
	}
	s.proof.claimed = parts[1]
	user, err := s.server.Passwords.Check(parts[1], parts[2])
	if err == nil {
		s.loggedIn(user)
	}
	return err
}

// loggedIn has what the client asks for from now on happen for a user, until that has another password.
func (s *session) loggedIn(user *metav1.User) {
	s.proof = proof{}
	s.user.User, s.user.Login = user.GetName(), user
	s.as = access.With(s.as, s.user)
	s.server.logins.enter(s, login{user: user})
}
