package node

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/tcpproxy"
)

// faultProxy is a TCP proxy that injects faults into snapshot traffic. Every few hundred KiB it
// flips a bit or cuts all connections, until bitFlipsToInject and disconnectsToInject reach 0.
type faultProxy struct {
	*tcpproxy.Proxy
	disconnectsToInject atomic.Int32
	bitFlipsToInject    atomic.Int32
	dropNewConns        atomic.Bool // accept new connections but do not forward them
	// unblockSnapshots optionally points to a channel. The proxy forwards no snapshot
	// traffic until that channel is closed.
	unblockSnapshots atomic.Pointer[chan struct{}]
	mu               sync.Mutex
	random           *rand.Rand
	bytesUntilFault  int
}

func newFaultProxy(t *testing.T, to string) *faultProxy {
	l, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
	must(t, err)

	w := &faultProxy{random: rand.New(rand.NewPCG(1, 2)), bytesUntilFault: 600 << 10}
	w.Proxy, err = tcpproxy.Start(tcpproxy.Config{
		Target: to, Listener: l,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if w.dropNewConns.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return testkit.NetworkOf(t).Dial(ctx, addr)
		},
		OnSnapshot: func() func([]byte) bool { return w.injectFaultIfDue },
	})
	must(t, err)

	t.Cleanup(func() { must(t, w.Close()) })
	return w
}

func (w *faultProxy) closeAllConns() {
	w.Block()
	w.Unblock()
}

// injectFaultIfDue injects a fault if one is due. It returns false if it has cut the connections.
func (w *faultProxy) injectFaultIfDue(b []byte) bool {
	if held := w.unblockSnapshots.Load(); held != nil {
		<-*held
	}

	w.mu.Lock()
	w.bytesUntilFault -= len(b)
	if w.bytesUntilFault > 0 || len(b) < 16<<10 {
		w.mu.Unlock()
		return true
	}

	w.bytesUntilFault = 300<<10 + w.random.IntN(400<<10)
	flips := w.bitFlipsToInject.Load() > 0
	cuts := w.disconnectsToInject.Load() > 0
	w.mu.Unlock()

	switch {
	case flips:
		w.bitFlipsToInject.Add(-1)
		b[len(b)/2] ^= 8
	case cuts:
		w.disconnectsToInject.Add(-1)
		w.closeAllConns()
		return false
	}

	return true
}
