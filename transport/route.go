package transport

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/transport/dial"
)

const (
	relaysPerAttemptMax = 3
	// directWaitDivisor sets the share of a ping interval for which a direct connection is awaited,
	// before and after the search for a relay.
	directWaitDivisor = 3
	// directChecksMin is the number of consecutive direct connections after which a relay is left.
	// A link that keeps failing therefore stays relayed.
	directChecksMin = 4
)

// route is a gRPC connection to a peer, either direct or through another node.
type route struct {
	conn  *grpc.ClientConn
	relay uint64 // 0 for a direct connection
	// abort closes the network connection. Closing only conn can take seconds on a silent link.
	abort      context.CancelFunc
	packetLoss *packetLossMeter
	lag        lagMeter
}

func (p *peer) newRoute(relay uint64) (*route, error) {
	aborted, abort := context.WithCancel(context.Background())
	packetLoss := new(packetLossMeter)
	conn, err := dial.NewNodeConn(p.addr, p.t.dialOptions(p.nodeID,
		func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := p.t.dialVia(ctx, relay, relayTarget{node: p.nodeID}, addr)
			if err != nil {
				return nil, err
			}
			packetLoss.watch(conn)
			return closeWhenDone(aborted, conn), nil
		})...)
	if err != nil {
		abort()
		return nil, err
	}
	return &route{
		conn: conn, relay: relay, abort: abort, packetLoss: packetLoss, lag: lagMeter{lagged: make(chan struct{}, 1)},
	}, nil
}

func (r *route) close() {
	_ = r.conn.Close() // Close fails only if conn is already closed
	r.abort()
}

// connect reports whether the connection is established within the timeout.
func (r *route) connect(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	r.conn.Connect()
	for {
		state := r.conn.GetState()
		if state == connectivity.Ready || state == connectivity.TransientFailure ||
			!r.conn.WaitForStateChange(ctx, state) {
			return state == connectivity.Ready
		}
	}
}

// findRoute prefers a direct connection, except during a relayHold. If neither works, it returns the
// direct route, whose first call then reports the cause.
func (p *peer) findRoute(ctx context.Context) (*route, error) {
	if p.relayHold.remaining() > 0 {
		if relayed := p.findRelayedRoute(ctx, connectTimeout); relayed != nil {
			return relayed, nil
		}
	}

	wait := p.t.cfg.PingInterval / directWaitDivisor
	direct, err := p.newRoute(0)
	if err != nil || direct.connect(ctx, wait) {
		return direct, err
	}

	relayed := p.findRelayedRoute(ctx, connectTimeout)
	if relayed == nil {
		return direct, nil
	}

	// A peer that has just started may have refused the first attempt.
	if direct.conn.GetState() == connectivity.TransientFailure {
		direct.close()
		direct, err = p.newRoute(0)
	}
	if err != nil || direct.connect(ctx, wait) {
		relayed.close()
		return direct, err
	}

	direct.close()
	return relayed, nil
}

// findRelayedRoute returns nil if no relay reaches p.
func (p *peer) findRelayedRoute(ctx context.Context, timeout time.Duration) *route {
	for _, relay := range p.pickRelays() {
		if r := p.tryRoute(ctx, relay, timeout); r != nil {
			return r
		}
	}
	return nil
}

// pickRelays returns a few directly connected peers, starting at a random one.
func (p *peer) pickRelays() (relays []uint64) {
	for node, other := range *p.t.peers.Load() {
		if other != p && other.directRoute() != nil {
			relays = append(relays, node)
		}
	}
	if len(relays) == 0 {
		return nil
	}

	slices.Sort(relays)
	first := int(p.t.cfg.Rand(uint64(len(relays))))
	return slices.Concat(relays[first:], relays[:first])[:min(len(relays), relaysPerAttemptMax)]
}

// tryRoute returns an established route, or nil.
func (p *peer) tryRoute(ctx context.Context, relay uint64, timeout time.Duration) *route {
	r, err := p.newRoute(relay)
	if err != nil {
		return nil // findRoute reports the same error, which depends only on the address
	}

	if !r.connect(ctx, timeout) {
		r.close()
		return nil
	}
	return r
}

// directRoute returns the route of the open stream to p if that is direct and does not lag, and
// otherwise nil.
func (p *peer) directRoute() *route {
	if r := p.route.Load(); r != nil && r.relay == 0 && !r.lag.isLagging() {
		return r
	}
	return nil
}

// awaitDirectLink returns errLinkRestored once direct connections work, or nil when ctx ends. It first
// waits for the end of the hold, unless the relayed route lags too.
func (p *peer) awaitDirectLink(ctx context.Context, relayed *route) error {
	select {
	case <-time.After(p.relayHold.remaining()):
	case <-relayed.lag.lagged:
	case <-ctx.Done():
	}

	return p.t.awaitDirectConnections(ctx, func() bool {
		r := p.tryRoute(ctx, 0, connectTimeout)
		if r != nil {
			r.close()
		}
		return r != nil
	})
}

// awaitDirectConnections returns errLinkRestored once connects succeeds reliably, or nil when ctx ends.
func (t *Transport) awaitDirectConnections(ctx context.Context, connects func() bool) error {
	for successes := 0; successes < directChecksMin; {
		async.Sleep(ctx, t.cfg.PingInterval)
		if ctx.Err() != nil {
			return nil
		}

		successes++
		if !connects() {
			successes = 0
		}
	}
	return errLinkRestored
}
