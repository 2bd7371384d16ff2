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

// OverflowConfig configures overflow slots: extra connections that a Listener accepts when it is
// full. They keep the node reachable for other nodes and for operators. The zero value has no
// overflow slots.
//
// Accept cannot identify the client, so any connection may get an overflow slot. When that
// connection starts a call, it moves to a regular slot if one has become free. Otherwise the call
// is passed to AllowsCall, and fails with RejectErr if AllowsCall returns false.
//
// If a new connection needs an overflow slot and none is free, the Listener evicts an overflow
// connection that has not made a permitted call yet, with a GOAWAY frame.
type OverflowConfig struct {
	// ExtraConnsForAnyHost and ExtraConnsForNodes are the numbers of connections that a full
	// Listener still accepts. Any host may use the first allowance. The second is reserved for
	// hosts that run a cluster node.
	ExtraConnsForAnyHost, ExtraConnsForNodes int
	// IsNodeHost reports whether a cluster node runs on host. It must not block or call the
	// Listener.
	IsNodeHost func(host string) bool
	// AllowsCall reports whether a call is permitted on a connection above the regular limits.
	// fromNodeHost is true if the connection uses a slot that is reserved for cluster nodes.
	AllowsCall func(call *tap.Info, fromNodeHost bool) bool
	// RejectErr is the error returned for the calls that AllowsCall rejects.
	RejectErr error
}

func (a *OverflowConfig) totalSlots() int { return a.ExtraConnsForAnyHost + a.ExtraConnsForNodes }

// connSlotKind identifies which connection limit a connection counts against: the regular limits,
// or one of the overflow reserves (see OverflowConfig).
type connSlotKind int

const (
	slotNone    connSlotKind = iota
	slotRegular              // within the regular connection limits
	slotOverflow
	slotOverflowForNodes
	connSlotKindCount
)

// countFreeConnSlots returns how many more connections of kind s (regular or overflow) the host h
// may open. A host's allowance shrinks as the Listener fills up, so that one host cannot take every
// slot. l.mu must be held.
func (l *Listener) countFreeConnSlots(s connSlotKind, h *hostState) int {
	switch s {
	case slotRegular:
		return min(l.limits.ConnectionsPerHostMax,
			hostConnsPerFreeSlotMax*(l.limits.ConnectionsMax-l.connCountBySlotKind[s])) - h.connCountBySlotKind[s]
	case slotOverflowForNodes:
		return l.overflow.ExtraConnsForNodes - l.connCountBySlotKind[s] - h.connCountBySlotKind[s]
	default:
		return l.overflow.ExtraConnsForAnyHost - l.connCountBySlotKind[s] - h.connCountBySlotKind[s]
	}
}

// assignConnSlot counts the new connection c against the regular connection limits. If those are
// reached, it tries to give c one of the extra slots of OverflowConfig. It reports whether c got a
// slot of either kind. l.mu must be held.
func (l *Listener) assignConnSlot(c *conn, h *hostState) bool {
	if h.connectBucket.tokens >= 1 && l.countFreeConnSlots(slotRegular, h) > 0 {
		h.connectBucket.spend(1, l.limits.ConnectionsPerHostMax)
		l.occupyConnSlot(c, h, slotRegular)
		return true
	}

	s := slotOverflow
	if l.overflow.IsNodeHost != nil && l.overflow.IsNodeHost(c.host) {
		s = slotOverflowForNodes
	}
	if h.overflowConnectBucket.tokens < 1 ||
		l.countFreeConnSlots(s, h) <= 0 && !l.evictOldestOverflowConn(s, c.host, h) {
		return false
	}

	h.overflowConnectBucket.spend(1, l.overflow.totalSlots())
	l.occupyConnSlot(c, h, s)
	l.evictableConns = append(l.evictableConns, c)
	return true
}

// evictOldestOverflowConn makes space for a new connection from host when all overflow slots of
// kind s are taken, and reports whether it succeeded. It evicts that host's oldest connection in
// l.evictableConns that has such a slot. If the host holds no such slot, it evicts the oldest one
// of any host instead. l.mu must be held.
func (l *Listener) evictOldestOverflowConn(s connSlotKind, host string, h *hostState) bool {
	i := slices.IndexFunc(l.evictableConns, func(c *conn) bool { return c.slotKind == s && c.host == host })
	if i < 0 && h.connCountBySlotKind[s] == 0 {
		i = slices.IndexFunc(l.evictableConns, func(c *conn) bool { return c.slotKind == s })
	}
	if i < 0 {
		return false
	}

	c := l.evictableConns[i]
	l.releaseConnSlot(c, l.hosts[c.host])
	c.markEvicted()
	return true
}

// occupyConnSlot counts c against the regular or overflow connection limit selected by s. l.mu must
// be held.
func (l *Listener) occupyConnSlot(c *conn, h *hostState, s connSlotKind) {
	c.slotKind = s
	c.usesOverflowSlot.Store(s != slotRegular)
	l.connCountBySlotKind[s]++
	h.connCountBySlotKind[s]++
}

// releaseConnSlot stops counting c against the connection limits, if it is still counted. l.mu must
// be held.
func (l *Listener) releaseConnSlot(c *conn, h *hostState) {
	if c.slotKind == slotNone {
		return
	}
	l.connCountBySlotKind[c.slotKind]--
	h.connCountBySlotKind[c.slotKind]--
	c.slotKind = slotNone
	l.removeEvictionCandidate(c)
}

// removeEvictionCandidate protects c from being closed to free its slot for a new connection. l.mu
// must be held.
func (l *Listener) removeEvictionCandidate(c *conn) {
	l.evictableConns = slices.DeleteFunc(l.evictableConns, func(n *conn) bool { return n == c })
}

// allowsOverflowCall reports whether a call may start on a connection that was accepted above the
// regular connection limits. If a regular slot has become free, it moves the connection there and
// allows the call.
func (l *Listener) allowsOverflowCall(c *conn, call *tap.Info) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if c.slotKind == slotNone {
		return false // the connection was evicted and is closing
	}

	if h := l.hosts[c.host]; l.countFreeConnSlots(slotRegular, h) > 0 {
		l.releaseConnSlot(c, h)
		l.occupyConnSlot(c, h, slotRegular)
		return true
	}

	if !l.overflow.AllowsCall(call, c.slotKind == slotOverflowForNodes) {
		return false
	}

	l.removeEvictionCandidate(c)
	return true
}

// logRefusedConnection logs a warning about a connection that exceeded the regular connection
// limits, at most once per refusalWarningInterval.
func (l *Listener) logRefusedConnection(c *conn) {
	l.mu.Lock()
	l.refusedConnsSinceWarning++
	refused := l.refusedConnsSinceWarning
	open := len(l.conns)
	now := time.Now()
	hostConns := 0
	why := status.Convert(l.overflow.RejectErr).Message()

	if h := l.hosts[c.host]; h != nil {
		hostConns = h.connCount
		if h.streamResetBucket.tokens < 0 || h.violationBucket.tokens < 0 {
			why = "the connecting host recently canceled too many gRPC calls or violated the protocol too often"
		}
	}

	due := now.Sub(l.lastWarningAt) >= refusalWarningInterval
	if due {
		l.refusedConnsSinceWarning = 0
		l.lastWarningAt = now
	}
	l.mu.Unlock()

	if due {
		l.log.Warn("listener is refusing new connections", "addr", l.Addr().String(), "host", c.host,
			"from_host", hostConns, "open", open, "most", l.limits.ConnectionsMax, "refused", refused, "why", why)
	}
}

// markEvicted interrupts the goroutine that reads the connection, and that goroutine then closes
// the connection. The caller cannot close it directly, because closing writes a GOAWAY frame, which
// may block.
func (c *conn) markEvicted() {
	c.evicted.Store(true)
	_ = c.Conn.SetReadDeadline(expiredDeadline) // fails only if the connection is already closed
}

var expiredDeadline = time.Unix(1, 0)

// SetDeadline implements net.Conn. On an evicted connection, it keeps the read deadline expired,
// because markEvicted uses that deadline to interrupt the reading goroutine. Otherwise gRPC would
// undo the eviction when it clears all deadlines after its handshake.
func (c *conn) SetDeadline(t time.Time) error {
	err := c.Conn.SetDeadline(t)
	if err == nil && c.evicted.Load() {
		err = c.Conn.SetReadDeadline(expiredDeadline)
	}
	return err
}

// sendGoAwayAndClose closes an evicted connection, after sending a GOAWAY frame with the message of
// OverflowConfig.RejectErr. It writes the frame directly, bypassing gRPC. That is safe because a
// connection is evicted only if all its calls were rejected, so gRPC is never in the middle of
// writing a frame.
func (c *conn) sendGoAwayAndClose(to io.Writer) error {
	payload := binary.BigEndian.AppendUint32(nil, c.lastStreamID())
	payload = binary.BigEndian.AppendUint32(payload, codeNoError)
	// Ignore a write error, because the connection is closed next anyway.
	_, _ = to.Write(encodeFrame(frameGoAway, 0, 0,
		append(payload, status.Convert(c.listener.overflow.RejectErr).Message()...)))
	c.forceClose()
	return net.ErrClosed
}
