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

// OverflowConfig configures overflow slots: connections that a Listener accepts above its limits,
// for other nodes and for operators who investigate why the node is full. Accept cannot identify
// the client, so any connection may get an overflow slot, and the restriction applies to its calls:
//
//	Accept -> regular slot --------------------------------------------> any call
//	      \-> overflow slot -> call -> is a regular slot free by now? -> any call
//	                               \-> Allows? -> this call, and the connection keeps its slot
//	                                          \-> Refusal, which the client can show to the user
//
// A connection that has made no allowed call is evicted with a GOAWAY frame when a new connection
// needs its slot. The zero value has no overflow slots.
type OverflowConfig struct {
	// Connections is the number of overflow slots for any host, and NodeConnections the number
	// reserved for the hosts of cluster nodes.
	Connections, NodeConnections int
	// IsNode reports whether a cluster node runs on host. It must not block or call the Listener.
	IsNode func(host string) bool
	// AllowsCall reports whether a call is allowed on a connection in an overflow slot. ofNode is
	// true if that slot is reserved for cluster nodes.
	AllowsCall func(call *tap.Info, ofNode bool) bool
	// RejectErr is the error returned for the calls that AllowsCall rejects.
	RejectErr error
}

func (a *OverflowConfig) totalSlots() int { return a.Connections + a.NodeConnections }

// slotClass is the kind of slot that a connection occupies.
type slotClass int

const (
	slotNone    slotClass = iota
	slotRegular           // within the regular connection limits
	slotOverflow
	slotNodeOverflow
	slotClassCount
)

// availableSlots returns how many more connection slots of class s the host may take. A host's
// share is capped relative to the free slots, so even a greedy host leaves some for others. l.mu
// must be held.
func (l *Listener) availableSlots(s slotClass, h *hostState) int {
	switch s {
	case slotRegular:
		return min(l.limits.ConnectionsPerHost, hostShareFactor*(l.limits.Connections-l.usedSlots[s])) - h.usedSlots[s]
	case slotNodeOverflow:
		return l.overflow.NodeConnections - l.usedSlots[s] - h.usedSlots[s]
	default:
		return l.overflow.Connections - l.usedSlots[s] - h.usedSlots[s]
	}
}

// assignSlot gives a new connection a slot, and reports whether one was available. l.mu must be
// held.
func (l *Listener) assignSlot(c *conn, h *hostState) bool {
	if h.connectBucket.tokens >= 1 && l.availableSlots(slotRegular, h) > 0 {
		h.connectBucket.spend(1, l.limits.ConnectionsPerHost)
		l.occupySlot(c, h, slotRegular)
		return true
	}
	s := slotOverflow
	if l.overflow.IsNode != nil && l.overflow.IsNode(c.host) {
		s = slotNodeOverflow
	}
	if h.overflowConnectBucket.tokens < 1 || l.availableSlots(s, h) <= 0 && !l.evictOldest(s, c.host, h) {
		return false
	}
	h.overflowConnectBucket.spend(1, l.overflow.totalSlots())
	l.occupySlot(c, h, s)
	l.evictableConns = append(l.evictableConns, c)
	return true
}

// evictOldest frees an overflow slot of class s by evicting the oldest evictable connection, and
// reports whether it found one. It prefers a connection from the named host. It evicts another
// host's connection only if the named host holds no slot of that class. l.mu must be held.
func (l *Listener) evictOldest(s slotClass, name string, h *hostState) bool {
	i := slices.IndexFunc(l.evictableConns, func(c *conn) bool { return c.slot == s && c.host == name })
	if i < 0 && h.usedSlots[s] == 0 {
		i = slices.IndexFunc(l.evictableConns, func(c *conn) bool { return c.slot == s })
	}
	if i < 0 {
		return false
	}
	c := l.evictableConns[i]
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
	l.evictableConns = slices.DeleteFunc(l.evictableConns, func(n *conn) bool { return n == c })
}

// allowsOverflowCall reports whether a call may start on a connection in an overflow slot. It moves
// the connection to a regular slot if one is free.
func (l *Listener) allowsOverflowCall(c *conn, call *tap.Info) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.slot == slotNone {
		return false // the connection was evicted and is closing
	}
	if h := l.hosts[c.host]; l.availableSlots(slotRegular, h) > 0 {
		l.releaseSlot(c, h)
		l.occupySlot(c, h, slotRegular)
		return true
	}
	if !l.overflow.AllowsCall(call, c.slot == slotNodeOverflow) {
		return false
	}
	l.removeEvictable(c)
	return true
}

// logRefusal logs a connection that got no regular slot, at most once per warnInterval.
func (l *Listener) logRefusal(c *conn) {
	l.mu.Lock()
	l.refusedSinceWarning++
	refused, open, now := l.refusedSinceWarning, len(l.conns), time.Now()
	hostConns, why := 0, status.Convert(l.overflow.RejectErr).Message()
	if h := l.hosts[c.host]; h != nil {
		if hostConns = h.conns; h.resetBucket.tokens < 0 || h.violationBucket.tokens < 0 {
			why = "the connecting host recently canceled too many gRPC calls or violated the protocol too often"
		}
	}
	due := now.Sub(l.lastWarningAt) >= warnInterval
	if due {
		l.refusedSinceWarning, l.lastWarningAt = 0, now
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
	_, _ = to.Write(encodeFrame(frameGoAway, 0, 0, append(payload, status.Convert(c.listener.overflow.RejectErr).Message()...)))
	c.forceClose()
	return net.ErrClosed
}
