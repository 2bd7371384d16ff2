package cost

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

const tlsReadBufferBytes = 256 << 10

// tlsConn is a TLS connection that reads and writes many records per system call, so that the client
// needs less CPU time than the server. It is not safe for concurrent use.
type tlsConn struct {
	*tls.Conn
	socket *bufferedSocket
}

// bufferedSocket is the connection below a tlsConn.
type bufferedSocket struct {
	net.Conn
	reader       *bufio.Reader
	isCollecting bool
	collected    []byte
}

func startTLS(ctx context.Context, conn net.Conn, l leader) (net.Conn, error) {
	host, _, err := net.SplitHostPort(l.addr)
	if err != nil {
		return nil, err
	}

	config := l.tlsConfig.Clone()
	config.ServerName, config.DynamicRecordSizingDisabled = host, true
	socket := &bufferedSocket{Conn: conn, reader: bufio.NewReaderSize(conn, tlsReadBufferBytes)}
	c := tlsConn{Conn: tls.Client(socket, config), socket: socket}

	ctx, cancel := context.WithTimeout(ctx, ioTimeout)
	defer cancel()

	if err := c.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake with %s: %w", l.addr, err)
	}
	return c, nil
}

func (c tlsConn) Write(data []byte) (int, error) {
	s := c.socket
	s.isCollecting, s.collected = true, s.collected[:0]
	n, err := c.Conn.Write(data)
	s.isCollecting = false
	if err != nil {
		return 0, err
	}

	if _, err := s.Write(s.collected); err != nil {
		return 0, err
	}
	return n, nil
}

func (s *bufferedSocket) Read(data []byte) (int, error) { return s.reader.Read(data) }

func (s *bufferedSocket) Write(data []byte) (int, error) {
	if !s.isCollecting {
		return s.Conn.Write(data)
	}

	s.collected = append(s.collected, data...)
	return len(data), nil
}
