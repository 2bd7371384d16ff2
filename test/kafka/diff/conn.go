package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	responseTimeout  = 20 * time.Second
	responseBytesMax = 64 << 20
)

var (
	requestFormatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("kafkadiff"))
	errMalformed     = errors.New(outcomeMalformed)
)

// conn is a connection to one broker. It sends requests exactly as given, and never retries.
type conn struct {
	socket        net.Conn
	formatter     *kmsg.RequestFormatter
	correlationID int32 // the correlation ID of the last request sent
	// stopCloseOnCancel cancels the callback that closes the socket when the dial context is done.
	stopCloseOnCancel func() bool
}

// dial connects to a broker. The connection is closed when ctx is done.
func dial(ctx context.Context, addr string) (*conn, error) {
	socket, err := (&net.Dialer{Timeout: responseTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &conn{socket: socket, formatter: requestFormatter}
	c.stopCloseOnCancel = context.AfterFunc(ctx, c.closeSocket)
	return c, nil
}

func (c *conn) close() {
	c.stopCloseOnCancel()
	c.closeSocket()
}

func (c *conn) closeSocket() {
	_ = c.socket.Close() // Closing fails only if the socket is already closed.
}

// write sends a request and returns its correlation ID.
func (c *conn) write(req kmsg.Request) (int32, error) {
	if err := c.socket.SetDeadline(time.Now().Add(responseTimeout)); err != nil {
		return 0, err
	}
	c.correlationID++
	_, err := c.socket.Write(c.formatter.AppendRequest(nil, req, c.correlationID))
	return c.correlationID, err
}

// read returns the body of the next response, which must belong to req.
func (c *conn) read(req kmsg.Request, correlationID int32) ([]byte, error) {
	// Reset the deadline for each response, so that pipelined requests do not share one timeout.
	if err := c.socket.SetReadDeadline(time.Now().Add(responseTimeout)); err != nil {
		return nil, err
	}

	var header [8]byte
	if _, err := io.ReadFull(c.socket, header[:]); err != nil {
		return nil, err
	}

	size := binary.BigEndian.Uint32(header[:])
	id := int32(binary.BigEndian.Uint32(header[4:]))
	if size < 4 || size > responseBytesMax || id != correlationID {
		return nil, fmt.Errorf("%w: size %d, correlation ID %d instead of %d", errMalformed, size, id, correlationID)
	}

	body := make([]byte, size-4)
	if _, err := io.ReadFull(c.socket, body); err != nil {
		return nil, err
	}
	if !req.IsFlexible() || req.Key() == kmsg.ApiVersions.Int16() {
		return body, nil
	}
	if len(body) == 0 || body[0] != 0 {
		return nil, fmt.Errorf("%w: the header does not end with an empty list of tagged fields", errMalformed)
	}
	return body[1:], nil
}

func (c *conn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	id, err := c.write(req)
	if err != nil {
		return nil, err
	}

	body, err := c.read(req, id)
	if err != nil {
		return nil, err
	}
	return decodeResponse(kmsg.Key(req.Key()), req.GetVersion(), body)
}

// outcomeOf converts an error from conn.write or conn.read to the outcome that the transcript
// records, such as "no response".
func outcomeOf(err error) string {
	switch {
	case errors.Is(err, errMalformed):
		return outcomeMalformed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return outcomeNoResponse
	}
	return outcomeClosed
}

// client keeps one connection to each broker of a cluster. It is not safe for concurrent use.
type client struct {
	ctx     context.Context
	cluster *cluster
	conns   map[int32]*conn
}

func newClient(ctx context.Context, c *cluster) *client {
	return &client{ctx: ctx, cluster: c, conns: map[int32]*conn{}}
}

func (c *client) connTo(broker int32) (*conn, error) {
	if c.conns[broker] == nil {
		opened, err := dial(c.ctx, c.cluster.addrs[broker-1])
		if err != nil {
			return nil, err
		}
		c.conns[broker] = opened
	}
	return c.conns[broker], nil
}

func (c *client) disconnect(broker int32) {
	if c.conns[broker] != nil {
		c.conns[broker].close()
		delete(c.conns, broker)
	}
}

func (c *client) close() {
	for _, broker := range allBrokers {
		c.disconnect(broker)
	}
}

// call sends a request that is not recorded or compared. R is the type of the response.
func call[R kmsg.Response](c *client, broker int32, req kmsg.Request) (R, error) {
	var resp kmsg.Response
	conn, err := c.connTo(broker)
	if err == nil {
		resp, err = conn.roundTrip(req)
	}

	if err != nil {
		c.disconnect(broker)
		var none R
		return none, fmt.Errorf("%s to broker %d: %w", kmsg.NameForKey(req.Key()), broker, err)
	}
	return resp.(R), nil
}

const (
	pollIntervalMin = 4 * time.Millisecond
	pollIntervalMax = 200 * time.Millisecond
)

// poll calls check until it returns nil or the timeout expires. The timeout error includes the text
// in condition.
func poll(ctx context.Context, timeout time.Duration, condition string, check func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errStateNotReached)
	defer cancel()

	for interval := pollIntervalMin; ; interval = min(interval*3/2, pollIntervalMax) {
		err := check()
		if err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting until %s: %w; last result: %w", condition, context.Cause(ctx), err)
		case <-time.After(interval):
		}
	}
}
