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

// Config says what a Listener does.
type Config struct {
	Limits
	// Opaque is for another protocol than HTTP/2: connections and writes are bounded, and what is read is its server's affair.
	Opaque bool
	Above  Above
	// Refusal is what calls above the limit get.
	Refusal error
	// NoRoom is what compressed messages get when there is no room for what they inflate to.
	NoRoom   error
	Counters *Counters
	// Logger hears of connections that are refused, once in a while. nil = nobody does.
	Logger *slog.Logger
}

// Listener is a net.Listener that keeps its clients within Limits.
type Listener struct {
	net.Listener
	limits   Limits
	above    Above
	refusal  error // of a call too many
	noRoom   error // to inflate a message
	counters *Counters
	log      *slog.Logger
	secure   bool // Credentials have been asked for: frames are within TLS
	opaque   bool // there are no frames
	both     bool // clients may come without TLS too
	streams  atomic.Int64
	partial  atomic.Int64
	begun    atomic.Uint64 // messages that were not complete at once: their order

	mu    sync.Mutex // guards what follows; taken before a conn's
	conns map[*conn]struct{}
	hosts map[string]*host
	taken [sections]int // places
	// inflatedBytes are held of messages that came compressed.
	inflatedBytes int
	// newcomers have a place above the limits and have made no call yet that it is for, in the order in which they came.
	newcomers    []*conn
	refused      int // connections, since the last complaint
	complainedAt time.Time
}

// host is what a Listener knows of one.
type host struct {
	conns                              int
	taken                              [sections]int
	inflated                           int       // bytes
	connected, extra, resets, offences allowance // extra are connections above the limits
}

// allowance is how much of something is left, as of a time. It fills again, up to a burst.
type allowance struct {
	left float64
	at   time.Time
}

// fill adds what time has brought since the last look.
func (a *allowance) fill(rate float64, burst int, now time.Time) {
	a.left, a.at = min(float64(burst), a.left+rate*now.Sub(a.at).Seconds()), now
}

// spend takes n, and reports whether there was so much. What there was not stays owed, up to a burst.
func (a *allowance) spend(n int, burst int) bool {
	a.left = max(a.left-float64(n), -float64(burst))
	return a.left >= 0
}

// Counters count what was kept out. They only grow.
type Counters struct {
	Connections atomic.Uint64 // above the limits: refused, or good for some calls only
	Calls       atomic.Uint64 // refused: too many
	Resets      atomic.Uint64 // connections closed because too many calls were broken off
	Uploads     atomic.Uint64 // connections closed because their unfinished messages took the room of others
	Severed     atomic.Uint64 // connections closed by Sever
	Inflated    atomic.Uint64 // messages refused: compressed, and too large, or too many, when they are not
	Offences    atomic.Uint64 // connections closed because their host had committed too many offences
	Handshakes  atomic.Uint64 // connections closed because their TLS handshake failed, or did not end in time
}

// Each calls f for every counter, under names that begin with prefix.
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

// Listen puts a guard on l, which it owns from then on.
func Listen(l net.Listener, cfg Config) *Listener {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Listener{Listener: l, limits: cfg.Limits, above: cfg.Above, refusal: cfg.Refusal, noRoom: cfg.NoRoom, opaque: cfg.Opaque, counters: cfg.Counters, log: cfg.Logger,
		conns: map[*conn]struct{}{}, hosts: map[string]*host{}}
}

// ServerOptions are what the gRPC server on l needs; with TLS, Credentials too.
func (l *Listener) ServerOptions() []grpc.ServerOption {
	//lint:ignore SA1019 what is registered in its place is for the whole process, which may have other servers
	leave := grpc.RPCDecompressor(asItCame{})
	return []grpc.ServerOption{grpc.InTapHandle(l.tap), grpc.ForceServerCodecV2(Codec()), experimental.BufferPool(packing.Buffers()), grpc.MaxRecvMsgSize(l.limits.MessageBytes), leave}
}

// Accept is part of net.Listener. A connection that has no place above the limits either is closed: it would cost memory
// before it has said who it is.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		g := newConn(c, l, HostOf(c.RemoteAddr()))
		entered := l.enter(g)
		if !entered || g.extra.Load() {
			l.counters.Connections.Add(1)
			l.complain(g)
		}
		if entered {
			return g, nil
		}
		_ = c.Close() // nothing was said on it, and nobody waits for the answer
	}
}

func (l *Listener) enter(c *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	h, now := l.hosts[c.host], time.Now()
	if h == nil {
		l.forget(now)
		full := func(burst int) allowance { return allowance{left: float64(burst), at: now} }
		h = &host{connected: full(l.limits.ConnectionsPerHost), extra: full(l.above.places()), resets: full(l.limits.Resets), offences: full(l.limits.Offences)}
		l.hosts[c.host] = h
	}
	l.fill(h, now)
	if h.resets.left < 0 || h.offences.left < 0 || !l.place(c, h) {
		return false
	}
	l.conns[c] = struct{}{}
	h.conns++
	return true
}

func (l *Listener) fill(h *host, now time.Time) {
	h.connected.fill(l.limits.ConnectionRate, l.limits.ConnectionsPerHost, now)
	h.extra.fill(l.limits.ConnectionRate, l.above.places(), now)
	h.resets.fill(l.limits.ResetRate, l.limits.Resets, now)
	h.offences.fill(l.limits.OffenceRate, l.limits.Offences, now)
}

func (l *Listener) left(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
	h := l.hosts[c.host]
	h.conns--
	l.leave(c, h)
}

// forget drops hosts that are as good as new, when there are many that are not connected. l.mu is held.
func (l *Listener) forget(now time.Time) {
	if len(l.hosts) < hostsKeptMin+2*len(l.conns) {
		return
	}
	for name, h := range l.hosts {
		l.fill(h, now)
		if h.conns == 0 && h.inflated == 0 && h.connected.left == float64(l.limits.ConnectionsPerHost) && h.extra.left == float64(l.above.places()) &&
			h.resets.left == float64(l.limits.Resets) && h.offences.left == float64(l.limits.Offences) {
			delete(l.hosts, name)
		}
	}
}

// broken takes note of calls that a client has broken off. Too many end the connection, and keep its host out until
// time has made up for them.
func (l *Listener) broken(c *conn, calls int) {
	l.mu.Lock()
	h := l.hosts[c.host]
	l.fill(h, time.Now())
	ok := h.resets.spend(calls, l.limits.Resets)
	l.mu.Unlock()
	if !ok {
		l.counters.Resets.Add(1)
		c.sever()
	}
}

// offended takes note of what a client has done that no client does. Too much of it ends the connection, and keeps its
// host out until time has made up for it: what is refused costs processor time too.
func (l *Listener) offended(c *conn, n int) {
	l.mu.Lock()
	ok := l.charge(c, n)
	l.mu.Unlock()
	if !ok {
		l.counters.Offences.Add(1)
		c.sever()
	}
}

// charge puts offences down to a host. l.mu is held.
func (l *Listener) charge(c *conn, n int) (ok bool) {
	h := l.hosts[c.host]
	if h == nil {
		return true // its connection has ended long ago
	}
	l.fill(h, time.Now())
	return h.offences.spend(n, l.limits.Offences)
}

// relieve closes connections while too much is held of messages that have not ended.
func (l *Listener) relieve() {
	if l.partial.Load() <= l.limits.PartialBytes {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.partial.Load() > l.limits.PartialBytes {
		var victim *conn
		var first uint64
		for c := range l.conns {
			if since := c.oldest(); since > 0 && (victim == nil || since < first) {
				victim, first = c, since
			}
		}
		if victim == nil { // what there was has ended meanwhile
			return
		}
		l.counters.Uploads.Add(1)
		l.charge(victim, 1)
		victim.sever()
	}
}

// tap refuses calls above the limit, and those that a connection above the limits is not for; it is a tap.ServerInHandle.
func (l *Listener) tap(ctx context.Context, call *tap.Info) (context.Context, error) {
	c := connOf(ctx)
	if c != nil && c.extra.Load() && !l.allows(c, call) {
		l.counters.Calls.Add(1)
		return nil, l.above.Refusal
	}
	if l.streams.Load() <= int64(l.limits.Streams) || c == nil || c.open() <= l.limits.StreamsFloor {
		return ctx, nil
	}
	l.counters.Calls.Add(1)
	return nil, l.refusal
}

// Sever closes the connection that a call came on, and all other calls on it, which is an offence of its host's. It
// reports whether the connection is one of a Listener's.
func Sever(ctx context.Context) bool {
	c := connOf(ctx)
	if c == nil {
		return false
	}
	c.listener.counters.Severed.Add(1)
	c.sever()
	if !c.listener.opaque { // elsewhere clients may be slow by custom
		c.listener.offended(c, 1)
	}
	return true
}

// Offend notes that whoever is at the other end has done what clients do by mistake, and strangers often: shown a wrong password. Too much of
// it ends the connection, and keeps its host out until time has made up for it.
func Offend(ctx context.Context) {
	if c := connOf(ctx); c != nil {
		c.listener.offended(c, 1)
	}
}

// Host is where a call comes from: calls of one host share what they may hold. Empty = unknown.
func Host(ctx context.Context) string {
	if c := connOf(ctx); c != nil {
		return c.host
	}
	return ""
}

// Context returns one that leads to a Listener's connection, as that of a call does.
func Context(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
}

func connOf(ctx context.Context) *conn {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	a, ok := p.Addr.(*addr)
	if !ok {
		return nil
	}
	return a.conn
}

// HostOf names the host of an address. Who has one IPv6 address usually has a whole /64.
func HostOf(a net.Addr) string {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return a.String()
	}
	ip := at.Addr().Unmap()
	if ip.Is4() {
		return ip.String()
	}
	network, err := ip.WithZone("").Prefix(ipv6HostPrefixBits)
	if err != nil {
		return ip.String()
	}
	return network.String()
}
