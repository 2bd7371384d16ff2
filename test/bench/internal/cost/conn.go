package cost

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// ioTimeout limits the time from a request to the end of the responses that are then in flight.
	ioTimeout = time.Minute

	responseBytesMax   = 64 << 20
	correlationIDBytes = 4
)

// dial opens a TCP connection that is closed when ctx is done.
func dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}

	context.AfterFunc(ctx, func() { _ = conn.Close() }) // No caller needs the unsent data.
	return conn, nil
}

// writeRequest writes a request, and restarts the connection's timeout.
func writeRequest(conn net.Conn, request []byte) error {
	if err := conn.SetDeadline(time.Now().Add(ioTimeout)); err != nil {
		return err
	}

	_, err := conn.Write(request)
	return err
}

// kafkaConn is a connection to a Kafka listener that reuses its buffers. It supports only the
// request versions without tagged fields.
type kafkaConn struct {
	conn      net.Conn
	reader    *bufio.Reader
	formatter *kmsg.RequestFormatter
	out, in   []byte

	sent, received int32 // the last correlation IDs
}

func dialKafka(ctx context.Context, l leader) (*kafkaConn, error) {
	conn, err := dial(ctx, l.addr)
	if err == nil && l.tlsConfig != nil {
		conn, err = startTLS(ctx, conn, l)
	}
	if err != nil {
		return nil, err
	}

	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("cost"))
	return &kafkaConn{conn: conn, reader: bufio.NewReader(conn), formatter: formatter}, nil
}

func (c *kafkaConn) send(req kmsg.Request) error {
	c.sent++
	c.out = c.formatter.AppendRequest(c.out[:0], req, c.sent)
	return writeRequest(c.conn, c.out)
}

// receive reads the next response. The response's byte slices are valid until the next call.
func (c *kafkaConn) receive(resp kmsg.Response) error {
	var prefix [4]byte
	if _, err := io.ReadFull(c.reader, prefix[:]); err != nil {
		return err
	}

	size := int(binary.BigEndian.Uint32(prefix[:]))
	if size < correlationIDBytes || size > responseBytesMax {
		return fmt.Errorf("the response has an invalid size of %d bytes", size)
	}

	c.in = slices.Grow(c.in[:0], size)[:size]
	if _, err := io.ReadFull(c.reader, c.in); err != nil {
		return err
	}

	c.received++
	if id := int32(binary.BigEndian.Uint32(c.in)); id != c.received {
		return fmt.Errorf("the response has correlation ID %d, want %d", id, c.received)
	}
	return resp.ReadFrom(c.in[correlationIDBytes:])
}
