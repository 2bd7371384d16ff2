package node

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// encodedSnapshotRPCPath is the gRPC path /multiraft.raft.v1.RaftService/InstallSnapshot,
// Huffman-coded as in a connection's first HTTP/2 request (RFC 7541). The proxy uses it to
// recognize snapshot connections.
var encodedSnapshotRPCPath = []byte("\x62\x9b\x68\x49\xac\x1c\xa9\x5e\xc1\xca\x95\xfb\x85\x7d\xa3\x95\x3b\x8b\x67\x73\x10\xac\x64\xa9\x09\x1d\x14\x6e\xa8\x75\xa2\x73\xa7")

// faultProxy is a TCP proxy that injects faults into snapshot traffic. Every few hundred KiB it
// flips a bit or cuts all connections, until bitFlipsToInject and disconnectsToInject reach 0.
type faultProxy struct {
	t                   *testing.T
	listener            net.Listener
	targetAddr          string
	disconnectsToInject atomic.Int32
	bitFlipsToInject    atomic.Int32
	dropNewConns        atomic.Bool // accept new connections but do not forward them
	// unblockSnapshots optionally points to a channel. The proxy forwards no snapshot
	// traffic until that channel is closed.
	unblockSnapshots atomic.Pointer[chan struct{}]
	goroutines       sync.WaitGroup
	mu               sync.Mutex
	openConns        map[net.Conn]bool
	random           *rand.Rand
	bytesUntilFault  int
}

func newFaultProxy(t *testing.T, to string) *faultProxy {
	l, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
	must(t, err)
	w := &faultProxy{
		t:               t,
		listener:        l,
		targetAddr:      to,
		openConns:       map[net.Conn]bool{},
		random:          rand.New(rand.NewPCG(1, 2)),
		bytesUntilFault: 600 << 10,
	}

	w.goroutines.Go(w.acceptLoop)
	t.Cleanup(func() {
		must(t, l.Close())
		w.closeAllConns()
		w.goroutines.Wait()
	})
	return w
}

func (w *faultProxy) addr() string { return w.listener.Addr().String() }

func (w *faultProxy) acceptLoop() {
	for {
		near, err := w.listener.Accept()
		if err != nil {
			return
		}

		if w.dropNewConns.Load() {
			w.mu.Lock()
			w.openConns[near] = true
			w.mu.Unlock()
			continue
		}

		far, err := testkit.NetworkOf(w.t).Dial(context.Background(), w.targetAddr)
		if err != nil {
			_ = near.Close() // the target node is down, so close the client's connection too
			continue
		}

		w.mu.Lock()
		w.openConns[near], w.openConns[far] = true, true
		w.mu.Unlock()

		w.goroutines.Go(func() { w.forward(far, near, true) })
		w.goroutines.Go(func() { w.forward(near, far, false) })
	}
}

func (w *faultProxy) forward(to, from net.Conn, injectFaults bool) {
	defer w.closeConns(to, from)
	buf := make([]byte, 64<<10)
	snapshot := false
	for {
		n, err := from.Read(buf)
		snapshot = snapshot || injectFaults && bytes.Contains(buf[:n], encodedSnapshotRPCPath)
		if held := w.unblockSnapshots.Load(); snapshot && held != nil {
			<-*held
		}
		if snapshot && !w.injectFaultIfDue(buf[:n]) {
			return
		}

		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}

		if err != nil {
			return // the connection was closed, or reset because a node stopped
		}
	}
}

func (w *faultProxy) closeConns(conns ...net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // both forwarding goroutines close c, so the second Close fails
		delete(w.openConns, c)
	}
}

func (w *faultProxy) closeAllConns() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.openConns {
		_ = c.Close()
		delete(w.openConns, c)
	}
}

// injectFaultIfDue injects a fault if one is due. It returns false if it has cut the connections.
func (w *faultProxy) injectFaultIfDue(b []byte) bool {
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
