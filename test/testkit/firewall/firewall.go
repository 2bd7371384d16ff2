package firewall

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Fault is what happens to the connections that one node opens to another.
type Fault int

const (
	// None lets connections pass. Those that an earlier fault has silenced stay silent.
	None Fault = iota
	// Drop silences the established connections, and lets new attempts time out.
	Drop
	// Reject closes the established connections, and refuses new ones.
	Reject
	// Forget silences the established connections, and lets new ones pass.
	Forget
	// DropLarge stops a connection's data at the first large write, like an MTU black hole. Data in the
	// opposite direction still passes.
	DropLarge
)

// Firewall is safe for concurrent use.
type Firewall struct {
	network testkit.Network

	mu         sync.Mutex
	nodeByAddr map[string]uint64
	faults     map[direction]Fault
	delays     map[direction]time.Duration
	conns      map[*conn]direction
}

type direction struct{ from, to uint64 }

// New returns a Firewall without faults. Create it before the cluster, so that it is closed after it.
func New(t testing.TB) *Firewall {
	f := &Firewall{
		network:    testkit.NetworkOf(t),
		nodeByAddr: map[string]uint64{},
		faults:     map[direction]Fault{},
		delays:     map[direction]time.Duration{},
		conns:      map[*conn]direction{},
	}

	t.Cleanup(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		for c := range f.conns {
			c.close()
		}
	})
	return f
}

// AddPort lets Set address one port of a node under a number of its own.
func (f *Firewall) AddPort(number uint64, addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.nodeByAddr[addr] = number
	for c, d := range f.conns {
		if c.addr == addr {
			f.conns[c] = direction{d.from, number}
		}
	}
}

// AddNode registers a node's addresses, and returns the function with which it must dial.
func (f *Firewall) AddNode(node uint64, addrs ...string) func(context.Context, string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, addr := range addrs {
		f.nodeByAddr[addr] = node
	}
	return func(ctx context.Context, addr string) (net.Conn, error) { return f.dial(ctx, node, addr) }
}

// Set applies a fault to the connections that node from opens to node to. It returns the number of
// established connections, so that a test can check that the fault has hit some.
func (f *Firewall) Set(from, to uint64, fault Fault) (established int) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.faults[direction{from, to}] = fault
	for c, d := range f.conns {
		if d != (direction{from, to}) || c.ctx.Err() != nil || c.isSilent.Load() {
			continue
		}

		established++
		switch fault {
		case Drop, Forget:
			c.isSilent.Store(true)
		case Reject:
			c.close()
		}
	}
	return established
}

// Delay makes the data between two nodes take the given time in each direction.
func (f *Firewall) Delay(a, b uint64, delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delays[direction{a, b}], f.delays[direction{b, a}] = delay, delay
}

func (f *Firewall) dial(ctx context.Context, from uint64, addr string) (net.Conn, error) {
	f.mu.Lock()
	d := direction{from, f.nodeByAddr[addr]}
	if f.faults[d] == Drop {
		f.mu.Unlock()
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	defer f.mu.Unlock()

	if f.faults[d] == Reject {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}

	server, err := f.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	c, client := newConn(server, func() (time.Duration, Fault) {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.delays[d], f.faults[d]
	})
	c.addr, f.conns[c] = addr, d
	return client, nil
}
