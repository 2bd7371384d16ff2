package transport

import (
	"net"
	"sync"

	"github.com/multiraftd/multiraftd/transport/dial"
)

// SegmentCounts counts the TCP data segments that a connection has sent.
type SegmentCounts struct{ Sent, Retransmitted uint32 }

// packetLossMeter counts the segments on the connection of a route.
type packetLossMeter struct {
	mu            sync.Mutex
	conn          net.Conn
	total, recent SegmentCounts
}

func (m *packetLossMeter) watch(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.total, m.recent = conn, SegmentCounts{}, SegmentCounts{}
}

func (m *packetLossMeter) sample() {
	m.mu.Lock()
	defer m.mu.Unlock()

	// If the connection is closed, or a sandbox hides the counts, there is nothing to measure.
	if sent, retransmitted, err := dial.CountSegments(m.conn); err == nil {
		m.recent = SegmentCounts{sent - m.total.Sent, retransmitted - m.total.Retransmitted}
		m.total = SegmentCounts{sent, retransmitted}
	}
}

// read returns the counts between the last two samples.
func (m *packetLossMeter) read() SegmentCounts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.recent
}
