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

// Above is what a Listener has above its limits of connections, for who comes to see why a node is full, and for other
// nodes. Nobody can be told apart at Accept, so any connection may have such a place; what counts is what it is used for:
//
//	Accept -> a place within the limits ------------------------------------------> any call
//	       \-> one above them -> a call -> is there a place within them by now? ---> any call
//	                                    \-> Allows? -> that call, and the place is kept
//	                                                \-> Refusal: the client says why
//
// Who has made no call that counts leaves when the next one comes, and is told so by GOAWAY. The zero value has no places.
type Above struct {
	// Connections are the places, and NodeConnections those for hosts of nodes.
	Connections, NodeConnections int
	// IsNode says whether there is a node at a host. It must not wait, and not call the Listener.
	IsNode func(host string) bool
	// Allows says which calls such places are for; ofNode says that the caller's is one for nodes.
	Allows func(call *tap.Info, ofNode bool) bool
	// Refusal is what other calls get.
	Refusal error
}

func (a *Above) places() int { return a.Connections + a.NodeConnections }

// section is where a connection has its place.
type section int

const (
	nowhere section = iota
	within          // the limits
	aboveAll
	aboveNodes
	sections
)

// room says how many more connections a host may have in a section. It never gets more than a multiple of what is free:
// who takes all that there is to get leaves some for others. l.mu is held.
func (l *Listener) room(s section, h *host) int {
	switch s {
	case within:
		return min(l.limits.ConnectionsPerHost, hostShare*(l.limits.Connections-l.taken[s])) - h.taken[s]
	case aboveNodes:
		return l.above.NodeConnections - l.taken[s] - h.taken[s]
	default:
		return l.above.Connections - l.taken[s] - h.taken[s]
	}
}

// place finds a place for a new connection. l.mu is held.
func (l *Listener) place(c *conn, h *host) bool {
	if h.connected.left >= 1 && l.room(within, h) > 0 {
		h.connected.spend(1, l.limits.ConnectionsPerHost)
		l.take(c, h, within)
		return true
	}
	s := aboveAll
	if l.above.IsNode != nil && l.above.IsNode(c.host) {
		s = aboveNodes
	}
	if h.extra.left < 1 || l.room(s, h) <= 0 && !l.clear(s, c.host, h) {
		return false
	}
	h.extra.spend(1, l.above.places())
	l.take(c, h, s)
	l.newcomers = append(l.newcomers, c)
	return true
}

// clear takes a place for a host from the newcomer that has had it for longest: one of its own, or of any when all places
// are taken and it has none. l.mu is held.
func (l *Listener) clear(s section, name string, h *host) bool {
	i := slices.IndexFunc(l.newcomers, func(c *conn) bool { return c.section == s && c.host == name })
	if i < 0 && h.taken[s] == 0 {
		i = slices.IndexFunc(l.newcomers, func(c *conn) bool { return c.section == s })
	}
	if i < 0 {
		return false
	}
	c := l.newcomers[i]
	l.leave(c, l.hosts[c.host])
	c.dismiss()
	return true
}

// take gives a connection its place. l.mu is held.
func (l *Listener) take(c *conn, h *host, s section) {
	c.section = s
	c.extra.Store(s != within)
	l.taken[s]++
	h.taken[s]++
}

// leave gives a connection's place back. l.mu is held.
func (l *Listener) leave(c *conn, h *host) {
	if c.section == nowhere {
		return
	}
	l.taken[c.section]--
	h.taken[c.section]--
	c.section = nowhere
	l.settle(c)
}

// settle says that a connection is no newcomer, or has gone. l.mu is held.
func (l *Listener) settle(c *conn) {
	l.newcomers = slices.DeleteFunc(l.newcomers, func(n *conn) bool { return n == c })
}

// allows says whether a call may be made on a connection above the limits.
func (l *Listener) allows(c *conn, call *tap.Info) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.section == nowhere {
		return false // it is about to end
	}
	if h := l.hosts[c.host]; l.room(within, h) > 0 {
		l.leave(c, h)
		l.take(c, h, within)
		return true
	}
	if !l.above.Allows(call, c.section == aboveNodes) {
		return false
	}
	l.settle(c)
	return true
}

// complain writes a line about connections that have no place within the limits, unless there was one lately.
func (l *Listener) complain(c *conn) {
	l.mu.Lock()
	l.refused++
	refused, open, now := l.refused, len(l.conns), time.Now()
	theirs, why := 0, status.Convert(l.above.Refusal).Message()
	if h := l.hosts[c.host]; h != nil {
		if theirs = h.conns; h.resets.left < 0 || h.offences.left < 0 {
			why = "the connecting host recently canceled too many gRPC calls or violated the protocol too often"
		}
	}
	due := now.Sub(l.complainedAt) >= complaintInterval
	if due {
		l.refused, l.complainedAt = 0, now
	}
	l.mu.Unlock()
	if due {
		l.log.Warn("listener is refusing new connections", "addr", l.Addr().String(), "host", c.host, "from_host", theirs, "open", open, "most", l.limits.Connections, "refused", refused, "why", why)
	}
}

// dismiss has the goroutine that reads the connection end it: that may write, and wait for it.
func (c *conn) dismiss() {
	c.parting.Store(true)
	_ = c.Conn.SetReadDeadline(longAgo) // it fails when the connection has ended already
}

var longAgo = time.Unix(1, 0)

// SetDeadline is part of net.Conn. gRPC sets and lifts one for the handshake, which must not keep who is to go.
func (c *conn) SetDeadline(t time.Time) error {
	err := c.Conn.SetDeadline(t)
	if err == nil && c.parting.Load() {
		err = c.Conn.SetReadDeadline(longAgo)
	}
	return err
}

// part ends the connection, and tells the client why. gRPC writes whole frames to one on which it has only refused calls.
func (c *conn) part(to io.Writer) error {
	away := binary.BigEndian.AppendUint32(nil, c.latest())
	away = binary.BigEndian.AppendUint32(away, codeNoError)
	_, _ = to.Write(frame(frameGoAway, 0, 0, append(away, status.Convert(c.listener.above.Refusal).Message()...))) // it goes either way
	c.sever()
	return net.ErrClosed
}
