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
	mu     sync.Mutex
	conn   net.Conn
	total  dial.SendStats
	recent SegmentCounts
}

func (m *packetLossMeter) watch(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.total, m.recent = conn, dial.SendStats{}, SegmentCounts{}
}

// sample also reports whether the network is known to keep up with the sender.
func (m *packetLossMeter) sample() (networkKeepsUp bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	stats, ok := dial.ReadSendStats(m.conn)
	if !ok {
		return false
	}

	earlier := m.total
	m.total = stats
	m.recent = SegmentCounts{stats.Segments - earlier.Segments, stats.Retransmissions - earlier.Retransmissions}
	return !stats.IsNetworkLimited(earlier)
}

// read returns the counts between the last two samples.
func (m *packetLossMeter) read() SegmentCounts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.recent
}
