package memnet

import (
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// conn is one end of a connection.
type conn struct {
	in, out       *pipe
	local, remote netip.AddrPort
	closed        atomic.Bool
}

// Pipe returns the two ends of a new connection. Use it instead of net.Pipe if both ends can write
// at the same time, as in a TLS handshake that fails. net.Pipe has no buffer, so both would block.
func Pipe() (client, server net.Conn) {
	return newConnPair(netip.AddrPortFrom(loopback, firstPort), netip.AddrPortFrom(loopback, firstPort+1))
}

func newConnPair(clientAddr, serverAddr netip.AddrPort) (client, server *conn) {
	requests := newPipe()
	responses := newPipe()

	client = &conn{in: responses, out: requests, local: clientAddr, remote: serverAddr}
	server = &conn{in: requests, out: responses, local: serverAddr, remote: clientAddr}
	return client, server
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.read(b)
	if err != nil && err != io.EOF {
		err = opError("read", c.remote, err)
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.out.write(b)
	if err != nil {
		err = opError("write", c.remote, err)
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	if c.closed.Swap(true) {
		return opError("close", c.remote, net.ErrClosed)
	}

	c.closePipes()
	return nil
}

func (c *conn) closePipes() {
	c.in.update(func(p *pipe) { p.readerClosed = true })
	c.out.update(func(p *pipe) { p.writerClosed = true })
}

// CloseWrite closes the sending direction, like the method of net.TCPConn.
func (c *conn) CloseWrite() error {
	c.out.update(func(p *pipe) { p.writerClosed = true })
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.in.update(func(p *pipe) { p.readDeadline = t })
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func(p *pipe) { p.readDeadline = t })
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func(p *pipe) { p.writeDeadline = t })
	return nil
}
