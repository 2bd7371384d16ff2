package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
)

const (
	// firstPort is the first port that the network assigns. Tests may choose lower ports themselves.
	firstPort = 10000
	// backlogConnsMax limits the connections that wait for Accept. Further dials are refused.
	backlogConnsMax = 1024
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Network connects dialers to listeners. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	nextPort  uint16
}

// New returns a network without listeners.
func New() *Network {
	return &Network{listeners: map[netip.AddrPort]*listener{}, nextPort: firstPort}
}

// ReserveAddr returns a loopback address whose port the network never assigns again.
func (n *Network) ReserveAddr() string {
	n.mu.Lock()
	defer n.mu.Unlock()

	return n.assignPort(loopback).String()
}

// assignPort returns ip with a new port. The caller must hold n.mu.
func (n *Network) assignPort(ip netip.Addr) netip.AddrPort {
	if n.nextPort == 0 {
		panic("memnet: the test has used all ports")
	}

	addr := netip.AddrPortFrom(ip, n.nextPort)
	n.nextPort++
	return addr
}

// Listen listens on addr (host:port). Port 0 selects a free port.
func (n *Network) Listen(addr string) (net.Listener, error) {
	local, err := parseAddr(addr)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	if local.Port() == 0 {
		local = n.assignPort(local.Addr())
	}
	if n.listenerAt(local) != nil {
		return nil, opError("listen", local, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}

	l := &listener{network: n, addr: local, backlog: make(chan *conn, backlogConnsMax)}
	n.listeners[local] = l
	return l, nil
}

// DialFrom connects to addr (host:port). The server sees the connection come from the IP address
// source, or from 127.0.0.1 if source is the zero value.
func (n *Network) DialFrom(ctx context.Context, source netip.Addr, addr string) (net.Conn, error) {
	remote, err := parseAddr(addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if ctx.Err() != nil {
		return nil, opError("dial", remote, ctx.Err())
	}
	if !source.IsValid() {
		source = loopback
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	l := n.listenerAt(remote)
	if l == nil || len(l.backlog) == backlogConnsMax {
		return nil, opError("dial", remote, os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}

	client, server := newConnPair(n.assignPort(source), remote)
	l.backlog <- server
	return client, nil
}

// listenerAt returns the listener that serves addr, or nil. The caller must hold n.mu.
func (n *Network) listenerAt(addr netip.AddrPort) *listener {
	if l := n.listeners[addr]; l != nil {
		return l
	}
	return n.listeners[netip.AddrPortFrom(netip.IPv4Unspecified(), addr.Port())]
}

func parseAddr(addr string) (netip.AddrPort, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.AddrPort{}, err
	}

	switch host {
	case "", "::":
		host = "0.0.0.0"
	case "localhost":
		host = loopback.String()
	}

	return netip.ParseAddrPort(net.JoinHostPort(host, port))
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	network *Network
	addr    netip.AddrPort
	backlog chan *conn // sending and closing require network.mu
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c, ok := <-l.backlog
	if !ok {
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
	return c, nil
}

// Close implements net.Listener. It also closes the connections that wait for Accept.
func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()

	if l.network.listeners[l.addr] != l {
		return opError("close", l.addr, net.ErrClosed)
	}

	delete(l.network.listeners, l.addr)

	close(l.backlog)
	for c := range l.backlog {
		c.closePipes()
	}
	return nil
}
