package main

import (
	"bytes"
	"math/rand/v2"
	"sync"

	"github.com/multiraftd/multiraftd/test/testkit/tcpproxy"
)

const (
	// bytesBeforeDisconnectMin is the minimum number of bytes that the proxy forwards before it
	// cuts a connection. For comparison, a snapshot chunk is 256 KiB.
	bytesBeforeDisconnectMin = 64 << 10
	// bytesBetweenBitFlips is the distance between two bit flips in a stream. It exceeds the data
	// that can be in flight, so the node detects each flip before the next one is injected.
	bytesBetweenBitFlips = 8 << 20
)

// faultProxy is a TCP proxy between a node and its peers. It injects faults into connections that
// carry a snapshot: it closes them or flips bits in them. setFaults sets the number of faults.
type faultProxy struct {
	*tcpproxy.Proxy
	payloadMarker []byte // bits are flipped only inside this byte sequence

	mu                       sync.Mutex
	disconnectsLeft          int
	bytesBeforeDisconnectMax int // a connection is cut after at most this many snapshot bytes
	bitFlipsLeft             int
	disconnectsInjected      int
	bitFlipsInjected         int
	bytesUntilBitFlip        int
}

// newProxy starts a proxy that forwards to nodeAddr. payloadMarker is a byte sequence that occurs
// in record payloads. The proxy flips bits only inside that sequence.
func newProxy(nodeAddr string, payloadMarker []byte) (p *faultProxy, err error) {
	p = &faultProxy{payloadMarker: payloadMarker}
	p.Proxy, err = tcpproxy.Start(tcpproxy.Config{Target: nodeAddr, OnSnapshot: func() func([]byte) bool {
		budget := p.pickBytesUntilDisconnect()
		return func(chunk []byte) bool {
			budget -= len(chunk)
			return !p.injectFault(chunk, budget)
		}
	}})
	return p, err
}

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
