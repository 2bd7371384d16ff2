package testkit

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/test/testkit/memnet"
)

// memoryNetworks maps the name of each test that is inside WithFakeClock to its *memnet.Network.
var memoryNetworks sync.Map

// Network is the network of one test: in memory inside WithFakeClock, and TCP otherwise.
type Network struct {
	memory *memnet.Network // nil means TCP
	source netip.Addr      // the local address of dialed connections; optional
}

// NetworkOf returns the network on which the test's servers and clients must listen and dial.
func NetworkOf(t testing.TB) Network {
	memory, ok := memoryNetworks.Load(t.Name())
	if !ok {
		return Network{}
	}
	return Network{memory: memory.(*memnet.Network)}
}

// From returns the same network, with connections dialed from a loopback address such as 127.0.0.2.
func (n Network) From(ip string) Network {
	n.source = netip.MustParseAddr(ip)
	return n
}

// Listen listens on addr (host:port). It fits node.Config.Listen.
func (n Network) Listen(addr string) (net.Listener, error) {
	if n.memory != nil {
		return n.memory.Listen(addr)
	}
	return net.Listen("tcp", addr)
}

// Dial connects to addr (host:port). It fits node.Config.Dial and grpc.WithContextDialer.
func (n Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if n.memory != nil {
		return n.memory.DialFrom(ctx, n.source, addr)
	}

	var dialer net.Dialer
	if n.source.IsValid() {
		dialer.LocalAddr = &net.TCPAddr{IP: n.source.AsSlice()}
	}
	return dialer.DialContext(ctx, "tcp", addr)
}

// DialContext is Dial with the signature that http.Transport and kgo.Dialer take.
func (n Network) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return n.Dial(ctx, addr)
}

// ReserveAddr returns a loopback address on the test's network. The address stays reserved until
// the test ends, whether or not a server is listening on it. See package portable.
func ReserveAddr(t testing.TB) string {
	t.Helper()
	if memory := NetworkOf(t).memory; memory != nil {
		return memory.ReserveAddr()
	}

	port, release, err := portable.ReservePort(0)
	Must(t, err)
	t.Cleanup(func() { Must(t, release()) })
	return fmt.Sprintf("127.0.0.1:%d", port)
}
