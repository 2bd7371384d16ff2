package transport

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
)

// DialClientAddr connects to addr, the client address of a peer, by the same route as the stream to
// that peer. The transport closes the connection if that stream falls silent or changes its route.
func (t *Transport) DialClientAddr(ctx context.Context, node uint64, addr string) (net.Conn, error) {
	return t.dialLikeStream(ctx, relayTarget{node: node, isClientAddr: true}, addr)
}

func (t *Transport) dialLikeStream(ctx context.Context, target relayTarget, addr string) (net.Conn, error) {
	p := (*t.peers.Load())[target.node]
	if p == nil {
		return t.dialDirect(ctx, addr)
	}

	relay, obsolete := p.sideRoute.current()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(obsolete, cancel)()

	var conn net.Conn
	var err error
	if relay == 0 && p.isConnected() {
		conn, err = p.dialWithFallback(ctx, target, addr)
	} else {
		conn, err = t.dialVia(ctx, relay, target, addr)
	}
	if err != nil {
		return nil, err
	}
	return closeWhenDone(obsolete, conn), nil
}

// dialWithFallback uses a relay if a firewall blocks only this address, or only new connections.
func (p *peer) dialWithFallback(ctx context.Context, target relayTarget, addr string) (net.Conn, error) {
	if conn, err := p.t.dialDirectBriefly(ctx, addr); err == nil {
		return conn, nil
	}

	for _, relay := range p.pickRelays() {
		if conn, err := p.t.dialRelayed(ctx, relay, target); err == nil {
			return p.closeWhenReachable(conn, relay, addr)
		}
	}

	// The peer may just be slow. Otherwise this attempt reports the cause.
	return p.t.dialDirect(ctx, addr)
}

// closeWhenReachable reports the link as relayed while conn is open, and closes conn once addr accepts
// direct connections.
func (p *peer) closeWhenReachable(conn net.Conn, relay uint64, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(p.t.ctx)
	err := p.t.startGoroutines(func() {
		defer p.sideRoute.trackFallback(relay)()

		// A new connection replaces this one, whatever has ended the wait.
		_ = p.t.awaitDirectConnections(ctx, func() bool {
			direct, err := p.t.dialDirectBriefly(ctx, addr)
			return err == nil && direct.Close() == nil
		})
		_ = conn.Close()
	})
	if err != nil {
		cancel()
		return nil, errors.Join(err, conn.Close())
	}
	return &watchedConn{conn, cancel}, nil
}

// sideRoute is the route of the other connections to a peer, which carry snapshots and forwarded
// calls. The zero value is direct.
type sideRoute struct {
	mu         sync.Mutex
	relay      uint64
	obsolete   context.Context // nil until a connection needs it
	closeConns context.CancelFunc
	fallbacks  []uint64 // the relay of each connection that could not follow the direct stream
}

func (r *sideRoute) trackFallback(relay uint64) (untrack func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fallbacks = append(r.fallbacks, relay)

	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		i := slices.Index(r.fallbacks, relay)
		r.fallbacks = slices.Delete(r.fallbacks, i, i+1)
	}
}

// fallbackRelay returns 0 if no connection has a fallback.
func (r *sideRoute) fallbackRelay() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.fallbacks...)
}

// current returns the relay, and a context that ends when the route's connections must close.
func (r *sideRoute) current() (relay uint64, obsolete context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.obsolete == nil {
		r.obsolete, r.closeConns = context.WithCancel(context.Background())
	}
	return r.relay, r.obsolete
}

// update closes the route's connections if the relay has changed or the link has fallen silent.
func (r *sideRoute) update(relay uint64, isSilent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.obsolete != nil && (isSilent || relay != r.relay) {
		r.closeConns()
		r.obsolete = nil
	}
	r.relay = relay
}
