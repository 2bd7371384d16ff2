package kafka

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/access/tokens"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/fetchsession"
	"github.com/multiraftd/multiraftd/router/kafka/internal/redirect"
	"github.com/multiraftd/multiraftd/router/kafka/internal/share"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/tlsbatch"
)

// Connection limits. The request limits are in conn.go.
const (
	hostConnectsPerSecondMax = 100 // sustained rate of new connections per host
	handshakeTimeout         = 5 * time.Second
	// writeTimeout is how long a write to a client may make no progress. It is long because a
	// consumer reads from its socket only when it polls, and Kafka allows five minutes between
	// polls by default.
	writeTimeout = 5 * time.Minute
	// tlsBudgetDivisor gives the memory for collecting TLS records, as a fraction of the request size
	// limit. That is 5 MiB on the smallest node, and 16 MiB on a large one.
	tlsBudgetDivisor = 4
	// Minimum time between two log warnings about disconnected clients.
	disconnectWarningInterval = time.Second
)

// Config holds the dependencies and settings of a Server.
type Config struct {
	Broker *broker.Local
	// Listeners has one element for each of the node's Kafka addresses, in the same order.
	Listeners []ListenerSecurity
	// Authorizer authorizes requests, and PasswordAuthenticator authenticates users.
	Authorizer            *access.Authorizer
	PasswordAuthenticator *access.Passwords
	// OAuthTokenChecker validates OAuth tokens. If it is nil, OAUTHBEARER is disabled. The
	// caller runs its key reload loop.
	OAuthTokenChecker *tokens.Checker
	// AutoCreateTopics makes the server create a missing topic when a Metadata request names it and
	// allows auto-creation.
	AutoCreateTopics bool
	// ProducerExpiry is the node's setting of that name, which DescribeConfigs reports.
	ProducerExpiry time.Duration
	// DataDir is the node's data directory, which DescribeLogDirs reports.
	DataDir string
	// ConnectionsMax limits the connections per listen address. One client host can use at most
	// three quarters of them.
	ConnectionsMax       int
	Counters             *Counters
	LoadSheddingCounters *guard.Counters // counts connections and requests rejected to limit memory use
	Logger               *slog.Logger
}

// Server serves Kafka clients on one or more addresses.
type Server struct {
	Config
	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	fetchSessions  *fetchsession.Cache
	shareMembers   *share.Members
	shareSessions  *share.Sessions
	redirectBudget redirect.Budget
	tlsBudget      *tlsbatch.Budget
	deferral       deferralSwitch
	// lastConnID is the ID of the newest connection on any listener. IDs are assigned in increasing
	// order.
	lastConnID atomic.Uint64
	// lastTransactionAt is the time of the latest version 1 EndTxn or TxnOffsetCommit, or nil.
	lastTransactionAt atomic.Pointer[time.Time]

	// mu guards lastDisconnectWarningAt. It also ensures that no goroutine is started after Close.
	mu                      sync.Mutex
	lastDisconnectWarningAt time.Time
}

// NewServer returns a server that has no listeners yet.
func NewServer(cfg Config) *Server {
	s := &Server{Config: cfg}
	// All fetch sessions together may use as much memory as the request size limit, which scales
	// with --memory. The same holds for share group members, and for share sessions.
	s.fetchSessions = fetchsession.NewCache(cfg.Broker.RequestBytesMax())
	s.shareMembers = share.NewMembers(cfg.Broker.RequestBytesMax())
	s.shareSessions = share.NewSessions(cfg.Broker.Queues(), cfg.Broker.RequestBytesMax())
	s.tlsBudget = tlsbatch.NewBudget(cfg.Broker.RequestBytesMax() / tlsBudgetDivisor)

	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Serve accepts connections on lis until Close, and takes ownership of lis. It returns an error if
// Accept fails.
//
// addrIndex is the position of lis in this node's list of Kafka addresses. Responses on lis
// advertise, for every node, the address at that position in the node's list.
func (s *Server) Serve(lis net.Listener, addrIndex int) error {
	l := newListener(s, addrIndex)
	guarded := guard.Listen(lis, guard.Config{
		Limits: guard.Limits{
			ConnectionsMax:        s.ConnectionsMax,
			ConnectionsPerHostMax: s.ConnectionsMax,
			ConnectsPerSecond:     hostConnectsPerSecondMax,
			WriteTimeout:          writeTimeout,
		},
		Overflow: guard.OverflowConfig{
			RejectErr: errors.New("too many Kafka connections, in total or from one client host; " +
				"the limit is set by --client-connections-max"),
		},
		NonHTTP2: true, Counters: s.LoadSheddingCounters, Logger: s.Logger,
	})
	defer context.AfterFunc(s.ctx, func() { _ = guarded.Close() })() // unblocks Accept

	for {
		c, err := guarded.Accept()
		if err != nil && s.ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		if !s.startTrackedGoroutine(func() { s.serveConn(c, l) }) {
			_ = c.Close() // nothing was sent, so a close error does not matter
			return nil
		}
	}
}

// startTrackedGoroutine runs f in a goroutine that Close waits for. After Close, it does nothing
// and returns false.
func (s *Server) startTrackedGoroutine(f func()) (started bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}

	s.goroutines.Go(f)
	return true
}

// Close closes all connections and waits for their goroutines. To let requests in flight finish,
// close the broker first.
func (s *Server) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.goroutines.Wait()
}

func (s *Server) serveConn(raw net.Conn, l *listener) {
	ctx, cancel := context.WithCancel(guard.ContextWithConn(s.ctx, raw))
	defer cancel()

	s.Counters.OpenConnections.Add(1)
	defer s.Counters.OpenConnections.Add(-1)
	defer raw.Close() //nolint:errcheck // it is of no use any more
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	c, peeked, err := l.security.handshakeTLS(ctx, raw, s.tlsBudget)
	if err != nil {
		if err = ignoreDisconnect(ctx, err); err != nil {
			l.security.TLS.Complain(guard.ClientHost(ctx), err)
		}
		return
	}

	if err := newConn(l, c, peeked).run(ctx, cancel); err != nil {
		s.logDisconnect(guard.ClientHost(ctx), err)
	}
}

// logDisconnect logs why a client was disconnected. It logs a warning at most once per
// disconnectWarningInterval, and otherwise logs at debug level.
func (s *Server) logDisconnect(host string, err error) {
	log := s.Logger.Debug
	now := time.Now()
	s.mu.Lock()
	if now.Sub(s.lastDisconnectWarningAt) >= disconnectWarningInterval {
		s.lastDisconnectWarningAt = now
		log = s.Logger.Warn
	}
	s.mu.Unlock()
	log("closed Kafka client connection", "host", host, "why", err)
}
