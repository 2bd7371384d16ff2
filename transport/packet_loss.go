package transport

import (
	"net"
	"sync"

	"github.com/multiraftd/multiraftd/transport/dial"
)

// retransmissionsMin keeps a few lost packets on a quiet link from counting as a high rate.
const retransmissionsMin = 5

// packetLossMeter measures the retransmissions on the connection of a route.
type packetLossMeter struct {
	mu                  sync.Mutex
	conn                net.Conn
	sent, retransmitted uint32 // at the latest sample
	percent             uint32
}

func (m *packetLossMeter) watch(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.sent, m.retransmitted, m.percent = conn, 0, 0, 0
}

// sample measures the time since the previous sample.
func (m *packetLossMeter) sample() {
	m.mu.Lock()
	defer m.mu.Unlock()

	// If the connection is closed, or a sandbox hides the counts, there is nothing to measure.
	if sent, retransmitted, err := dial.CountSegments(m.conn); err == nil {
		m.percent = lossPercent(sent-m.sent, retransmitted-m.retransmitted)
		m.sent, m.retransmitted = sent, retransmitted
	}
}

func (m *packetLossMeter) read() uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.percent
}

func lossPercent(sent, retransmitted uint32) uint32 {
	if retransmitted < retransmissionsMin || sent < retransmitted {
		return 0
	}
	return uint32(100 * uint64(retransmitted) / uint64(sent))
}
