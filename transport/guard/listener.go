package guard

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/multiraftd/multiraftd/transport/packing"
)

// Config configures a Listener.
type Config struct {
	Limits
	// NonHTTP2 must be set if the server uses a protocol other than HTTP/2, such as Kafka's. The
	// Listener then limits only connections and blocked writes, and the server must limit what it
	// reads.
	NonHTTP2 bool
	// CountsUnreadData makes complete messages that a handler has not read count toward
	// Limits.PartialMessageBytesMax, beyond UnreadBytesAlwaysAllowed per stream. A server needs it if
	// untrusted clients get a larger flow control window. Its services must be registered through
	// WrapServiceRegistrar, or else their messages count until the call ends.
	CountsUnreadData bool
	Overflow         OverflowConfig
	// TooManyCallsErr is the error returned for calls above Limits.StreamsMax.
	TooManyCallsErr error
	// NoMemoryErr is the error returned when decompressing a message would exceed
	// Limits.DecompressedBytesMax.
	NoMemoryErr error
	Counters    *Counters
	// Logger receives rate-limited warnings about refused connections; nil disables logging.
	Logger *slog.Logger
}

// Listener is a net.Listener that enforces Limits on its clients.
type Listener struct {
	net.Listener
	limits              Limits
	overflow            OverflowConfig
	errTooManyCalls     error // returned for calls above the stream limit
	errNoMemory         error // returned when decompression memory is exhausted
	counters            *Counters
	log                 *slog.Logger
	usesTLS             bool // set by Listener.Credentials
	nonHTTP2            bool // copy of Config.NonHTTP2: the traffic is not parsed as HTTP/2
	countsUnreadData    bool
	allowPlaintext      bool // clients without TLS are accepted too
	openStreamCount     atomic.Int64
	partialMessageBytes atomic.Int64
	// lastMessageSeq numbers the partially received messages in order of arrival, so that the
	// oldest one can be found. It holds the last number assigned.
	lastMessageSeq atomic.Uint64

	mu                  sync.Mutex // guards the fields below; lock it before any conn.mu
	conns               map[*conn]struct{}
	hosts               map[string]*hostState
	connCountBySlotKind [connSlotKindCount]int // open connections, by regular or overflow slot
	// decompressedBytes is the total memory reserved for decompressed messages.
	decompressedBytes int
	// evictableConns holds the connections that may be closed to admit a new one, oldest first.
	// They were accepted although the Listener was full, and OverflowConfig.AllowsCall has not
	// permitted any of their calls yet.
	evictableConns           []*conn
	refusedConnsSinceWarning int // connections refused since the last warning
	lastWarningAt            time.Time
}

// hostState holds the resource use and the rate limits of one client host.
type hostState struct {
	connCount           int
	connCountBySlotKind [connSlotKindCount]int
	decompressedBytes   int // bytes reserved for decompressed messages
	// These token buckets limit the host's rates of new connections, of new connections to a full
	// Listener (see OverflowConfig), of canceled calls and of protocol violations.
	connectBucket, overflowConnectBucket, streamResetBucket, violationBucket tokenBucket
}

// tokenBucket is a rate limiter. tokens is its balance as of refilledAt.
type tokenBucket struct {
	tokens     float64
	refilledAt time.Time
}

// refill adds the tokens accrued since the last refill, up to burst.
func (a *tokenBucket) refill(rate float64, burst int, now time.Time) {
	a.tokens = min(float64(burst), a.tokens+rate*now.Sub(a.refilledAt).Seconds())
	a.refilledAt = now
}

// spend takes n tokens and reports whether enough were available. The balance can go negative, down
// to -burst.
func (a *tokenBucket) spend(n int, burst int) bool {
	a.tokens = max(a.tokens-float64(n), -float64(burst))
	return a.tokens >= 0
}

// Counters holds monotonic counts of the connections, calls and messages that a Listener rejected.
type Counters struct {
	// Connections that were refused, or that got only an overflow slot (see OverflowConfig).
	Connections atomic.Uint64
	Calls       atomic.Uint64 // calls rejected because of a limit
	Resets      atomic.Uint64 // connections closed for canceling too many calls
	Uploads     atomic.Uint64 // connections closed to free the memory of incomplete messages
	Severed     atomic.Uint64 // connections that the server closed by calling CloseConnection
	Inflated    atomic.Uint64 // compressed messages rejected for their size or for lack of memory
	Offences    atomic.Uint64 // connections closed for protocol violations
	Handshakes  atomic.Uint64 // connections closed because the TLS handshake failed or timed out
}

// Each calls f for every counter, with metric names that start with prefix.
func (c *Counters) Each(prefix string, f func(name, label, value, help string, v uint64)) {
	const help = "Connections and calls that this listener rejected or closed to limit memory use."
	f(prefix+"_shed_total", "what", "connection", help, c.Connections.Load())
	f(prefix+"_shed_total", "what", "call", help, c.Calls.Load())
	f(prefix+"_shed_total", "what", "resets", help, c.Resets.Load())
	f(prefix+"_shed_total", "what", "upload", help, c.Uploads.Load())
	f(prefix+"_shed_total", "what", "stalled_reader", help, c.Severed.Load())
	f(prefix+"_shed_total", "what", "inflated", help, c.Inflated.Load())
	f(prefix+"_shed_total", "what", "offences", help, c.Offences.Load())
	f(prefix+"_shed_total", "what", "tls_handshake", help, c.Handshakes.Load())
}

// Listen wraps l in a Listener that enforces cfg. The Listener takes ownership of l.
func Listen(l net.Listener, cfg Config) *Listener {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	return &Listener{
		Listener:         l,
		limits:           cfg.Limits,
		overflow:         cfg.Overflow,
		errTooManyCalls:  cfg.TooManyCallsErr,
		errNoMemory:      cfg.NoMemoryErr,
		nonHTTP2:         cfg.NonHTTP2,
		countsUnreadData: cfg.CountsUnreadData,
		counters:         cfg.Counters,
		log:              cfg.Logger,
		conns:            map[*conn]struct{}{},
		hosts:            map[string]*hostState{},
	}
}

// ServerOptions returns the options that the gRPC server on l must use. A TLS server also needs
// Credentials.
func (l *Listener) ServerOptions() []grpc.ServerOption {
	//lint:ignore SA1019 the replacement API is process-wide and would affect other gRPC servers
	passthrough := grpc.RPCDecompressor(passthroughDecompressor{})
	return []grpc.ServerOption{
		grpc.InTapHandle(l.admitCall),
		grpc.ForceServerCodecV2(Codec()),
		experimental.BufferPool(packing.BufferPool()),
		grpc.MaxRecvMsgSize(max(l.limits.MessageBytesMax, l.limits.PlainMessageBytesMax)),
		passthrough,
	}
}

// Accept implements net.Listener. It enforces the connection limits, which keep unauthenticated
// clients from using unlimited memory. A connection above the limits is closed immediately, unless
// OverflowConfig allows it as an extra connection.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		g := newConn(c, l, HostOf(c.RemoteAddr()))
		entered := l.admitConn(g)
		if !entered || g.usesOverflowSlot.Load() {
			l.counters.Connections.Add(1)
			l.logRefusedConnection(g)
		}
		if entered {
			return g, nil
		}
		_ = c.Close() // nothing was sent, so a close error does not matter
	}
}

func (l *Listener) admitConn(c *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	h := l.hosts[c.host]
	now := time.Now()
	if h == nil {
		l.evictIdleHosts(now)
		full := func(burst int) tokenBucket { return tokenBucket{tokens: float64(burst), refilledAt: now} }
		h = &hostState{
			connectBucket:         full(l.limits.ConnectionsPerHostMax),
			overflowConnectBucket: full(l.overflow.totalSlots()),
			streamResetBucket:     full(l.limits.StreamResetBurst),
			violationBucket:       full(l.limits.ProtocolViolationBurst),
		}
		l.hosts[c.host] = h
	}

	l.refillBuckets(h, now)
	if h.streamResetBucket.tokens < 0 || h.violationBucket.tokens < 0 || !l.assignConnSlot(c, h) {
		return false
	}

	l.conns[c] = struct{}{}
	h.connCount++
	return true
}

func (l *Listener) refillBuckets(h *hostState, now time.Time) {
	h.connectBucket.refill(l.limits.ConnectsPerSecond, l.limits.ConnectionsPerHostMax, now)
	h.overflowConnectBucket.refill(l.limits.ConnectsPerSecond, l.overflow.totalSlots(), now)
	h.streamResetBucket.refill(l.limits.StreamResetsPerSecond, l.limits.StreamResetBurst, now)
	h.violationBucket.refill(l.limits.ProtocolViolationsPerSecond, l.limits.ProtocolViolationBurst, now)
}

func (l *Listener) removeConn(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
	h := l.hosts[c.host]
	h.connCount--
	l.releaseConnSlot(c, h)
}

// evictIdleHosts discards the state of hosts that hold no resources and whose rate limit buckets
// have refilled completely. It does nothing until many disconnected hosts have accumulated. l.mu
// must be held.
func (l *Listener) evictIdleHosts(now time.Time) {
	if len(l.hosts) < idleHostEvictionThreshold+2*len(l.conns) {
		return
	}

	for name, h := range l.hosts {
		l.refillBuckets(h, now)
		if h.connCount == 0 && h.decompressedBytes == 0 &&
			h.connectBucket.tokens == float64(l.limits.ConnectionsPerHostMax) &&
			h.overflowConnectBucket.tokens == float64(l.overflow.totalSlots()) &&
			h.streamResetBucket.tokens == float64(l.limits.StreamResetBurst) &&
			h.violationBucket.tokens == float64(l.limits.ProtocolViolationBurst) {
			delete(l.hosts, name)
		}
	}
}

// recordStreamResets counts canceled calls against the rate limit of c's host. If the host exceeds
// the limit, c is closed, and new connections from the host are refused until its token bucket
// recovers.
func (l *Listener) recordStreamResets(c *conn, calls int) {
	l.mu.Lock()
	h := l.hosts[c.host]
	l.refillBuckets(h, time.Now())
	ok := h.streamResetBucket.spend(calls, l.limits.StreamResetBurst)
	l.mu.Unlock()

	if !ok {
		l.counters.Resets.Add(1)
		c.forceClose()
	}
}

// recordProtocolViolations counts n protocol violations against the rate limit of c's host, because
// even rejecting bad input costs CPU time. If the host exceeds the limit, c is closed, and new
// connections from the host are refused until its token bucket recovers.
func (l *Listener) recordProtocolViolations(c *conn, n int) {
	l.mu.Lock()
	ok := l.spendViolationTokens(c, n)
	l.mu.Unlock()
	if !ok {
		l.counters.Offences.Add(1)
		c.forceClose()
	}
}

// spendViolationTokens takes n tokens from the token bucket that limits the protocol violations of
// c's host. It reports whether the host is still within that limit. l.mu must be held.
func (l *Listener) spendViolationTokens(c *conn, n int) (ok bool) {
	h := l.hosts[c.host]
	if h == nil {
		// A host's state is discarded only when it has no open connection, so c is already closed.
		return true
	}
	l.refillBuckets(h, time.Now())
	return h.violationBucket.spend(n, l.limits.ProtocolViolationBurst)
}

// enforcePartialMessageLimit keeps the memory held by partially received messages within
// Limits.PartialMessageBytesMax. It closes connections, starting with the one that has the oldest
// such message.
func (l *Listener) enforcePartialMessageLimit() {
	if l.partialMessageBytes.Load() <= l.limits.PartialMessageBytesMax {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for l.partialMessageBytes.Load() > l.limits.PartialMessageBytesMax {
		var victim *conn
		var first uint64
		for c := range l.conns {
			if since := c.oldestPartialMessageSeq(); since > 0 && (victim == nil || since < first) {
				victim, first = c, since
			}
		}

		if victim == nil { // No connection has a partially received message any more.
			return
		}

		l.counters.Uploads.Add(1)
		l.spendViolationTokens(victim, 1)
		victim.forceClose()
	}
}

// admitCall is gRPC's admission hook for new calls (tap.ServerInHandle). It enforces
// Limits.StreamsMax. If the connection was accepted although the Listener was full, the call must
// also pass OverflowConfig.AllowsCall.
func (l *Listener) admitCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	c := connOf(ctx)
	if c != nil && c.usesOverflowSlot.Load() && !l.allowsOverflowCall(c, call) {
		l.counters.Calls.Add(1)
		return nil, l.overflow.RejectErr
	}
	if l.openStreamCount.Load() <= int64(l.limits.StreamsMax) || c == nil ||
		c.openStreamCount() <= l.limits.GuaranteedStreamsPerConn {
		return ctx, nil
	}

	l.counters.Calls.Add(1)
	return nil, l.errTooManyCalls
}

// CloseConnection closes the connection of the call that ctx belongs to, which ends all calls on
// that connection. For a gRPC client, it also counts a protocol violation against the client's
// host. It returns false if ctx has no connection from a Listener.
func CloseConnection(ctx context.Context) bool {
	c := connOf(ctx)
	if c == nil {
		return false
	}

	c.listener.counters.Severed.Add(1)
	c.forceClose()

	// Only a gRPC client is penalized with a protocol violation. Servers of other protocols may
	// also close a client that is legitimately slow.
	if !c.listener.nonHTTP2 {
		c.listener.recordProtocolViolations(c, 1)
	}
	return true
}

// ClientHost returns the client host of the call that ctx belongs to, or "" if it is unknown. All
// calls from one host share the per-host limits.
func ClientHost(ctx context.Context) string {
	if c := connOf(ctx); c != nil {
		return c.host
	}
	return ""
}

// ContextWithConn returns a context that carries c, a connection from a Listener. It lets non-gRPC
// servers use CloseConnection and ClientHost.
func ContextWithConn(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
}

func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}

	a, ok := p.Addr.(*addrWithConn)
	if !ok {
		return nil
	}
	return a.conn
}

// HostOf returns the key under which the per-host limits of an address are tracked. For IPv4 it is
// the IP address. For IPv6 it is the /64 prefix, because one client usually controls a whole /64.
func HostOf(a net.Addr) string {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return a.String()
	}
	return hostOfAddr(at.Addr())
}

// HostOfIP is like HostOf, for an IP address without a port.
func HostOfIP(text string) string {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		return text
	}
	return hostOfAddr(ip)
}

func hostOfAddr(ip netip.Addr) string {
	ip = ip.Unmap()
	if ip.Is4() {
		return ip.String()
	}

	network, err := ip.WithZone("").Prefix(ipv6HostPrefixBits)
	if err != nil {
		return ip.String()
	}
	return network.String()
}
