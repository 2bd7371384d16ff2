package kafka

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/tokens"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Limits of connections. Those of requests are in conn.go.
const (
	connectionsPerSecond = 100 // from one host, in the long run
	offencesMax          = 128 // of one host at once, which are log-ins that fail
	offencesPerSecond    = 4   // that it is forgiven
	handshakeTimeout     = 5 * time.Second
	// writeTimeout is for a client to take something of an answer: a consumer reads only between two of its polls, for which
	// Kafka gives it five minutes.
	writeTimeout      = 5 * time.Minute
	complaintInterval = time.Second // between two lines of the log about clients that were disconnected
)

// Config says what a Server works with.
type Config struct {
	Broker *broker.Direct
	// TLS has the certificates for clients' connections. nil = plaintext.
	TLS *tlsfiles.Files
	// Gate says who may do what, and Passwords who logs in.
	Gate      *access.Gate
	Passwords *access.Passwords
	// Tokens says who logs in by a token of somebody else's. nil = nobody can.
	Tokens *tokens.Checker
	// AutoCreate has topics made when a client first asks for them, if it wants that.
	AutoCreate bool
	// DataDir is where the node keeps everything, as clients are told that ask how much there is.
	DataDir string
	// ConnectionsMax is how many connections each address takes; one host gets three quarters of them at most.
	ConnectionsMax int
	Counters       *Counters
	Shed           *guard.Counters // what was kept out to bound memory
	Logger         *slog.Logger
}

// Server serves Kafka's clients on one or several addresses.
type Server struct {
	Config
	arrivals *arrivals
	logins   logins
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	loops    sync.WaitGroup

	mu           sync.Mutex // guards what follows, and that nothing begins in loops after Close
	complainedAt time.Time
}

// NewServer returns a server that listens nowhere yet.
func NewServer(cfg Config) *Server {
	s := &Server{Config: cfg, arrivals: newArrivals(), logins: logins{of: map[*session]login{}}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.begin(s.watchLogins)
	if s.Tokens != nil {
		s.begin(func() { s.Tokens.Watch(s.ctx) })
	}
	return s
}

// Serve serves on a listener, which it owns, until Close. door says which of the node's addresses it is: clients are told the same
// one of all other nodes. It returns an error when accepting fails.
func (s *Server) Serve(lis net.Listener, door int) error {
	l := newListener(s, door)
	guarded := guard.Listen(lis, guard.Config{
		Limits: guard.Limits{Connections: s.ConnectionsMax, ConnectionsPerHost: s.ConnectionsMax, ConnectionRate: connectionsPerSecond,
			Offences: offencesMax, OffenceRate: offencesPerSecond, WriteTimeout: writeTimeout},
		Above:  guard.Above{Refusal: errors.New("too many Kafka connections, in total or from one client host; the limit is set by --client-connections-max")},
		Opaque: true, Counters: s.Shed, Logger: s.Logger,
	})
	defer context.AfterFunc(s.ctx, func() { _ = guarded.Close() })() // Accept says so
	for {
		c, err := guarded.Accept()
		if s.ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		s.begin(func() { s.serve(c, l) })
	}
}

// begin runs f in a goroutine, for which Close waits.
func (s *Server) begin(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil {
		s.loops.Go(f)
	}
}

// Close ends all connections. What is in flight has ended before, when the services are closed first.
func (s *Server) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.loops.Wait()
}

func (s *Server) serve(raw net.Conn, l *listener) {
	ctx, cancel := context.WithCancel(guard.Context(s.ctx, raw))
	defer cancel()
	s.Counters.Connections.Add(1)
	defer s.Counters.Connections.Add(-1)
	defer raw.Close() //nolint:errcheck // it is of no use any more
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	c, read, err := s.secure(ctx, raw)
	if err != nil {
		if err = unlessGone(ctx, err); err != nil {
			s.TLS.Complain(guard.Host(ctx), err)
		}
		return
	}
	if err := newConn(l, c, read).run(ctx, cancel); err != nil {
		s.complain(guard.Host(ctx), err)
	}
}

// complain says why a client was disconnected: at most once in complaintInterval, and else at debug.
func (s *Server) complain(host string, err error) {
	log, now := s.Logger.Debug, time.Now()
	s.mu.Lock()
	if now.Sub(s.complainedAt) >= complaintInterval {
		s.complainedAt, log = now, s.Logger.Warn
	}
	s.mu.Unlock()
	log("closed Kafka client connection", "host", host, "why", err)
}
