package guard

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
)

// Above configures overflow slots: connections that a Listener accepts above its limits, for other
// nodes and for operators who investigate why the node is full. Accept cannot identify the client,
// so any connection may get an overflow slot, and the restriction applies to its calls:
//
//	Accept -> regular slot --------------------------------------------> any call
//	      \-> overflow slot -> call -> is a regular slot free by now? -> any call
//	                               \-> Allows? -> this call, and the connection keeps its slot
//	                                          \-> Refusal, which the client can show to the user
//
// A connection that has made no allowed call is evicted with a GOAWAY frame when a new connection
// needs its slot. The zero value has no overflow slots.
type Above struct {
	// Connections is the number of overflow slots for any host, and NodeConnections the number
	// reserved for the hosts of cluster nodes.
	Connections, NodeConnections int
	// IsNode reports whether a cluster node runs on host. It must not block or call the Listener.
	IsNode func(host string) bool
	// Allows reports whether a call is allowed on an overflow slot. ofNode is true if the slot is
	// one of NodeConnections.
	Allows func(call *tap.Info, ofNode bool) bool
	// Refusal is the error returned for the calls that Allows rejects.
	Refusal error
}

func (a *Above) totalSlots() int { return a.Connections + a.NodeConnections }

// slotClass is the kind of slot that a connection occupies.
type slotClass int

const (
	slotNone    slotClass = iota
	slotRegular           // within the regular connection limits
	slotOverflow
	slotNodeOverflow
	slotClassCount
)

// available returns how many more slots of class s the host may take. A host gets at most a
// multiple of the free slots, so even a greedy host leaves some for others. l.mu must be held.
func (l *Listener) available(s slotClass, h *hostState) int {
	switch s {
	case slotRegular:
		return min(l.limits.ConnectionsPerHost, hostShareFactor*(l.limits.Connections-l.usedSlots[s])) - h.usedSlots[s]
	case slotNodeOverflow:
		return l.above.NodeConnections - l.usedSlots[s] - h.usedSlots[s]
	default:
		return l.above.Connections - l.usedSlots[s] - h.usedSlots[s]
	}
}

// assignSlot gives a new connection a slot, and reports whether one was available. l.mu must be
// held.
func (l *Listener) assignSlot(c *conn, h *hostState) bool {
	if h.connects.tokens >= 1 && l.available(slotRegular, h) > 0 {
		h.connects.spend(1, l.limits.ConnectionsPerHost)
		l.occupySlot(c, h, slotRegular)
		return true
	}
	s := slotOverflow
	if l.above.IsNode != nil && l.above.IsNode(c.host) {
		s = slotNodeOverflow
	}
	if h.overflowConnects.tokens < 1 || l.available(s, h) <= 0 && !l.evictOldest(s, c.host, h) {
		return false
	}
	h.overflowConnects.spend(1, l.above.totalSlots())
	l.occupySlot(c, h, s)
	l.evictable = append(l.evictable, c)
	return true
}

// evictOldest frees an overflow slot for a host by evicting the oldest evictable connection. It
// picks one from the same host, or from any host if this host has no slot of the class. It reports
// whether it evicted a connection. l.mu must be held.
func (l *Listener) evictOldest(s slotClass, name string, h *hostState) bool {
	i := slices.IndexFunc(l.evictable, func(c *conn) bool { return c.slot == s && c.host == name })
	if i < 0 && h.usedSlots[s] == 0 {
		i = slices.IndexFunc(l.evictable, func(c *conn) bool { return c.slot == s })
	}
	if i < 0 {
		return false
	}
	c := l.evictable[i]
	l.releaseSlot(c, l.hosts[c.host])
	c.markEvicted()
	return true
}

// occupySlot records that c occupies a slot of class s. l.mu must be held.
func (l *Listener) occupySlot(c *conn, h *hostState, s slotClass) {
	c.slot = s
	c.inOverflow.Store(s != slotRegular)
	l.usedSlots[s]++
	h.usedSlots[s]++
}

// releaseSlot frees the slot of c, if it has one. l.mu must be held.
func (l *Listener) releaseSlot(c *conn, h *hostState) {
	if c.slot == slotNone {
		return
	}
	l.usedSlots[c.slot]--
	h.usedSlots[c.slot]--
	c.slot = slotNone
	l.removeEvictable(c)
}

// removeEvictable removes c from the eviction candidates. l.mu must be held.
func (l *Listener) removeEvictable(c *conn) {
	l.evictable = slices.DeleteFunc(l.evictable, func(n *conn) bool { return n == c })
}

// allows reports whether a call may start on a connection in an overflow slot. It moves the
// connection to a regular slot if one is free.
func (l *Listener) allows(c *conn, call *tap.Info) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.slot == slotNone {
		return false // the connection was evicted and is closing
	}
	if h := l.hosts[c.host]; l.available(slotRegular, h) > 0 {
		l.releaseSlot(c, h)
		l.occupySlot(c, h, slotRegular)
		return true
	}
	if !l.above.Allows(call, c.slot == slotNodeOverflow) {
		return false
	}
	l.removeEvictable(c)
	return true
}

// logRefusal logs a connection that got no regular slot, at most once per warnInterval.
func (l *Listener) logRefusal(c *conn) {
	l.mu.Lock()
	l.refused++
	refused, open, now := l.refused, len(l.conns), time.Now()
	hostConns, why := 0, status.Convert(l.above.Refusal).Message()
	if h := l.hosts[c.host]; h != nil {
		if hostConns = h.conns; h.resets.tokens < 0 || h.violations.tokens < 0 {
			why = "the connecting host recently canceled too many gRPC calls or violated the protocol too often"
		}
	}
	due := now.Sub(l.lastWarningAt) >= warnInterval
	if due {
		l.refused, l.lastWarningAt = 0, now
	}
	l.mu.Unlock()
	if due {
		l.log.Warn("listener is refusing new connections", "addr", l.Addr().String(), "host", c.host, "from_host", hostConns, "open", open, "most", l.limits.Connections, "refused", refused, "why", why)
	}
}

// markEvicted interrupts the goroutine that reads the connection, which then closes it. Closing
// writes a GOAWAY frame and may block, so the caller cannot do it.
func (c *conn) markEvicted() {
	c.evicted.Store(true)
	_ = c.Conn.SetReadDeadline(expiredDeadline) // fails only if the connection is already closed
}

var expiredDeadline = time.Unix(1, 0)

// SetDeadline implements net.Conn. gRPC sets and clears a deadline for its handshake, which must
// not undo the expired read deadline of an evicted connection.
func (c *conn) SetDeadline(t time.Time) error {
	err := c.Conn.SetDeadline(t)
	if err == nil && c.evicted.Load() {
		err = c.Conn.SetReadDeadline(expiredDeadline)
	}
	return err
}

// sendGoAwayAndClose closes an evicted connection after a GOAWAY frame with the reason. The frame
// cannot land inside another one, because gRPC writes only whole frames to a connection whose calls
// were all rejected.
func (c *conn) sendGoAwayAndClose(to io.Writer) error {
	payload := binary.BigEndian.AppendUint32(nil, c.lastStreamID())
	payload = binary.BigEndian.AppendUint32(payload, codeNoError)
	// The connection is closed even if the write fails.
	_, _ = to.Write(encodeFrame(frameGoAway, 0, 0, append(payload, status.Convert(c.listener.above.Refusal).Message()...)))
	c.sever()
	return net.ErrClosed
}
