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
	cutBytesMin     = 64 << 10 // earliest cut of a connection; a snapshot chunk is 256 KiB
	copyBufferBytes = 32 << 10 // size of the copy buffer
	// flipGapBytes is the distance between two bit flips in a stream. It exceeds the data that can
	// be in flight before the node detects the first one.
	flipGapBytes = 8 << 20
)

// proxy forwards the connections from a node's peers to the node. It cuts those that carry a
// snapshot, or flips bits in them, as often as setFaults requests.
type proxy struct {
	listener      net.Listener
	nodeAddr      string
	payloadMarker []byte // bits are flipped only inside this byte sequence
	running       sync.WaitGroup

	mu             sync.Mutex
	closed         bool
	conns          map[net.Conn]bool
	cutsLeft       int
	cutBytesMax    int // a connection is cut after at most this many snapshot bytes
	flipsLeft      int
	cuts           int
	flips          int
	bytesUntilFlip int
}

// encodedInstallSnapshotPath is the InstallSnapshot method as it is encoded in the first headers of
// an HTTP/2 connection.
var encodedInstallSnapshotPath = hpack.AppendHuffmanString(nil, "/multiraft.raft.v1.RaftService/InstallSnapshot")

// newProxy starts a proxy for the address to. mark is a byte sequence that occurs in record
// payloads.
func newProxy(to string, mark []byte) (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listening: %w", err)
	}
	p := &proxy{listener: l, nodeAddr: to, payloadMarker: mark, conns: make(map[net.Conn]bool)}
	p.running.Go(p.accept)
	return p, nil
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

// setFaults schedules connection cuts, followed by bit flips, for a snapshot of the given size, and
// resets the counters. All cuts fall within the first half of the snapshot.
func (p *proxy) setFaults(bytes, cuts, flips int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cutBytesMax = bytes / 2 / max(cuts, 1)
	p.cutsLeft, p.flipsLeft, p.cuts, p.flips, p.bytesUntilFlip = cuts, flips, 0, 0, 0
}

// faultCounts returns the number of connection cuts and bit flips since setFaults.
func (p *proxy) faultCounts() (cuts, flips int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cuts, p.flips
}

// close ends all connections and waits for the goroutines.
func (p *proxy) close() error {
	err := p.listener.Close()
	p.mu.Lock()
	p.closed = true
	for c := range p.conns {
		_ = c.Close() // The forwarding goroutine may have closed the connection.
	}
	p.mu.Unlock()
	p.running.Wait()
	return err
}

func (p *proxy) accept() {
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
		if p.track(in, out) {
			p.running.Go(func() { p.forward(in, out) })
		}
	}
}

// track records both connections, so that proxy.close can close them. If the proxy is already
// closed, track closes them and returns false.
func (p *proxy) track(in, out net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_, _ = in.Close(), out.Close() // Both are unused, so errors do not matter.
		return false
	}
	p.conns[in], p.conns[out] = true, true
	return true
}

// forward copies in both directions until one of them ends.
func (p *proxy) forward(in, out net.Conn) {
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(in, out) // An error is handled like the end of the stream.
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

// copyToNode copies a peer's data to the node, and injects faults if it carries a snapshot.
func (p *proxy) copyToNode(in io.Reader, out io.Writer) {
	buf := make([]byte, copyBufferBytes)
	snapshot, budget := false, p.pickCutPoint()
	for {
		n, err := in.Read(buf)
		if n > 0 {
			if snapshot = snapshot || bytes.Contains(buf[:n], encodedInstallSnapshotPath); snapshot {
				if budget -= n; p.injectFault(buf[:n], budget) {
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

// pickCutPoint returns the random number of snapshot bytes after which a new connection is cut, if
// any cuts remain.
func (p *proxy) pickCutPoint() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cutBytesMin + rand.IntN(max(p.cutBytesMax-cutBytesMin, 1))
}

// injectFault reports whether to cut the connection, or flips a bit in data if a flip is due. Flips
// start only after the last cut, so that every flipped bit reaches the node.
func (p *proxy) injectFault(data []byte, budget int) (cut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cutsLeft > 0 {
		if budget > 0 {
			return false
		}
		p.cutsLeft--
		p.cuts++
		return true
	}
	p.bytesUntilFlip -= len(data)
	if at := bytes.Index(data, p.payloadMarker); p.flipsLeft > 0 && p.bytesUntilFlip <= 0 && at >= 0 {
		data[at+rand.IntN(len(p.payloadMarker))] ^= 1 << rand.IntN(8)
		p.flipsLeft--
		p.flips++
		p.bytesUntilFlip = flipGapBytes
	}
	return false
}
