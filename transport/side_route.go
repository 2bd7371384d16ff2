package transport

import (
	"context"
	"net"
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

	conn, err := t.dialVia(ctx, relay, target, addr)
	if err != nil {
		return nil, err
	}
	return closeWhenDone(obsolete, conn), nil
}

// sideRoute is the route of the other connections to a peer, which carry snapshots and forwarded
// calls. The zero value is direct.
type sideRoute struct {
	mu         sync.Mutex
	relay      uint64
	obsolete   context.Context // nil until a connection needs it
	closeConns context.CancelFunc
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
