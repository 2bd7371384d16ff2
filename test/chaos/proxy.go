package main

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"

	"golang.org/x/net/http2/hpack"
)

const (
	// bytesBeforeDisconnectMin is the minimum number of bytes that the proxy forwards before it
	// cuts a connection. For comparison, a snapshot chunk is 256 KiB.
	bytesBeforeDisconnectMin = 64 << 10
	copyBufferBytes          = 32 << 10
	// bytesBetweenBitFlips is the distance between two bit flips in a stream. It exceeds the data
	// that can be in flight, so the node detects each flip before the next one is injected.
	bytesBetweenBitFlips = 8 << 20
)

// faultProxy is a TCP proxy between a node and its peers. It injects faults into connections that
// carry a snapshot: it closes them or flips bits in them. setFaults sets the number of faults.
type faultProxy struct {
	listener      net.Listener
	nodeAddr      string
	payloadMarker []byte // bits are flipped only inside this byte sequence
	goroutines    sync.WaitGroup

	mu                       sync.Mutex
	closed                   bool
	conns                    map[net.Conn]bool
	disconnectsLeft          int
	bytesBeforeDisconnectMax int // a connection is cut after at most this many snapshot bytes
	bitFlipsLeft             int
	disconnectsInjected      int
	bitFlipsInjected         int
	bytesUntilBitFlip        int
}

// encodedInstallSnapshotPath is the path of the InstallSnapshot gRPC method in HTTP/2's Huffman
// encoding. The proxy looks for these bytes to recognize a connection that carries a snapshot.
var encodedInstallSnapshotPath = hpack.AppendHuffmanString(nil, "/multiraft.raft.v1.RaftService/InstallSnapshot")

// newProxy starts a proxy that forwards to nodeAddr. payloadMarker is a byte sequence that occurs
// in record payloads. The proxy flips bits only inside that sequence.
func newProxy(nodeAddr string, payloadMarker []byte) (*faultProxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listening: %w", err)
	}
	p := &faultProxy{listener: l, nodeAddr: nodeAddr, payloadMarker: payloadMarker, conns: make(map[net.Conn]bool)}
	p.goroutines.Go(p.accept)
	return p, nil
}

func (p *faultProxy) addr() string { return p.listener.Addr().String() }

// setFaults schedules connection cuts, followed by bit flips, for a snapshot of the given size, and
// resets the counters. All cuts fall within the first half of the snapshot.
func (p *faultProxy) setFaults(snapshotBytes, cuts, flips int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytesBeforeDisconnectMax = snapshotBytes / 2 / max(cuts, 1)
	p.disconnectsLeft = cuts
	p.bitFlipsLeft = flips
	p.disconnectsInjected = 0
	p.bitFlipsInjected = 0
	p.bytesUntilBitFlip = 0
}

// faultCounts returns the number of connection cuts and bit flips since setFaults.
func (p *faultProxy) faultCounts() (cuts, flips int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.disconnectsInjected, p.bitFlipsInjected
}

// close ends all connections and waits for the goroutines.
func (p *faultProxy) close() error {
	err := p.listener.Close()
	p.mu.Lock()
	p.closed = true
	for c := range p.conns {
		_ = c.Close() // Ignore the error: the connection may be closed already.
	}
	p.mu.Unlock()

	p.goroutines.Wait()
	return err
}

func (p *faultProxy) accept() {
	for {
		in, err := p.listener.Accept()
		if err != nil {
			return // The listener is closed.
		}

		out, err := net.Dial("tcp", p.nodeAddr)
		if err != nil {
			_ = in.Close() // The node is down, so the proxy drops the connection too.
			continue
		}
		if p.trackConns(in, out) {
			p.goroutines.Go(func() { p.forward(in, out) })
		}
	}
}

// trackConns records both connections, so that faultProxy.close can close them. If the proxy is
// already closed, trackConns closes them and returns false.
func (p *faultProxy) trackConns(in, out net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		// Neither connection was used, so Close errors do not matter.
		_, _ = in.Close(), out.Close()
		return false
	}

	p.conns[in], p.conns[out] = true, true
	return true
}

// forward copies in both directions until one of them ends.
func (p *faultProxy) forward(in, out net.Conn) {
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(in, out) // A copy error is treated like EOF.
		_ = in.Close()          // Unblock copyToNode. The connection may be closed already.
	})
	p.copyToNode(in, out)
	_, _ = in.Close(), out.Close() // Either connection may be closed already.
	back.Wait()
	p.mu.Lock()
	delete(p.conns, in)
	delete(p.conns, out)
	p.mu.Unlock()
}

// copyToNode copies data from a peer to the node behind the proxy. It injects faults once the
// connection carries a snapshot.
func (p *faultProxy) copyToNode(in io.Reader, out io.Writer) {
	buf := make([]byte, copyBufferBytes)
	snapshot := false
	budget := p.pickBytesUntilDisconnect()
	for {
		n, err := in.Read(buf)
		if n > 0 {
			snapshot = snapshot || bytes.Contains(buf[:n], encodedInstallSnapshotPath)
			if snapshot {
				budget -= n
				if p.injectFault(buf[:n], budget) {
					return
				}
			}

			if _, err := out.Write(buf[:n]); err != nil {
				return
			}
		}

		if err != nil {
			return
		}
	}
}

// pickBytesUntilDisconnect returns a random number of snapshot bytes after which to cut a new
// connection.
func (p *faultProxy) pickBytesUntilDisconnect() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return bytesBeforeDisconnectMin + rand.IntN(max(p.bytesBeforeDisconnectMax-bytesBeforeDisconnectMin, 1))
}

// injectFault applies the next scheduled fault to a chunk of snapshot data, and reports whether the
// caller must cut the connection. A cut is due once bytesUntilCut is 0 or less. Bit flips start
// only after the last cut, so that no cut discards a flipped bit before it reaches the node.
func (p *faultProxy) injectFault(data []byte, bytesUntilCut int) (cut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.disconnectsLeft > 0 {
		if bytesUntilCut > 0 {
			return false
		}
		p.disconnectsLeft--
		p.disconnectsInjected++
		return true
	}

	p.bytesUntilBitFlip -= len(data)
	if at := bytes.Index(data, p.payloadMarker); p.bitFlipsLeft > 0 && p.bytesUntilBitFlip <= 0 && at >= 0 {
		data[at+rand.IntN(len(p.payloadMarker))] ^= 1 << rand.IntN(8)
		p.bitFlipsLeft--
		p.bitFlipsInjected++
		p.bytesUntilBitFlip = bytesBetweenBitFlips
	}

	return false
}
