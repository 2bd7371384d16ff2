package source

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// ResponseBytesMax is the size of the largest response frame that a client accepts, except for Fetch.
const ResponseBytesMax = 16 << 20

// FetchResponseBytesMax has room for the largest batch, and for the headers of many partitions.
const FetchResponseBytesMax = recordbatch.LargeBatchBytesMax + 4<<20

const (
	uncheckedBytesMax    = 4 << 10
	fetchDecodedBytesMax = 8 << 20
	brokersMax           = 256
)

type request struct {
	key     kmsg.Key
	version int16
}

// guardedConn withholds each response until it has been validated. It relies on kgo to write one
// request per call, to read from one goroutine at a time, and to close the connection on an error.
type guardedConn struct {
	net.Conn
	addr    string
	brokers *atomic.Int64 // The longest broker list that any connection of the client received.
	pending sync.Map      // Maps a correlation ID to its request.
	unread  []byte
}

func (c *guardedConn) Write(p []byte) (int, error) {
	if len(p) < 12 || int(binary.BigEndian.Uint32(p)) != len(p)-4 {
		return 0, errors.New("write to the source cluster: the data is not one Kafka request")
	}

	c.pending.Store(binary.BigEndian.Uint32(p[8:]), request{
		key:     kmsg.Key(binary.BigEndian.Uint16(p[4:])),
		version: int16(binary.BigEndian.Uint16(p[6:])),
	})

	return c.Conn.Write(p)
}

func (c *guardedConn) Read(p []byte) (int, error) {
	if c.unread == nil {
		frame, err := c.readFrame()
		if err != nil {
			return 0, err
		}

		c.unread = frame
	}

	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) == 0 {
		c.unread = nil
	}

	return n, nil
}

func (c *guardedConn) readFrame() ([]byte, error) {
	var header [8]byte
	n, err := io.ReadFull(c.Conn, header[:])
	if n >= 2 && header[0] == 21 && header[1] == 3 {
		return nil, c.rejectf("received a TLS alert; set security.protocol to SSL or SASL_SSL")
	}
	if err != nil {
		return nil, err
	}

	entry, _ := c.pending.LoadAndDelete(binary.BigEndian.Uint32(header[4:]))
	req, ok := entry.(request)
	if !ok {
		return nil, c.rejectf("unknown correlation ID; check that the address is a Kafka listener")
	}

	frameMax, decodedMax := responseLimits(req.key, c.brokers.Load())
	size := int64(binary.BigEndian.Uint32(header[:]))
	if size < 4 || size > frameMax {
		return nil, c.rejectf("%s response of %d bytes is outside the limits of 4 to %d",
			req.key.Name(), size, frameMax)
	}

	frame := make([]byte, 4+size)
	copy(frame, header[:])
	_, err = io.ReadFull(c.Conn, frame[8:])
	if err != nil {
		return nil, err
	}

	s := scanResponse(req, frame[8:])
	switch {
	case !s.Ok():
		return nil, c.rejectf("%s v%d response is malformed", req.key.Name(), req.version)
	case s.decodedBytes > decodedMax:
		return nil, c.rejectf("%s response needs %d bytes of memory, over the limit of %d",
			req.key.Name(), s.decodedBytes, decodedMax)
	case s.brokers > brokersMax:
		return nil, c.rejectf("Metadata response lists %d brokers, over the limit of %d", s.brokers, brokersMax)
	}

	for known := c.brokers.Load(); known < s.brokers; known = c.brokers.Load() {
		c.brokers.CompareAndSwap(known, s.brokers)
	}

	return frame, nil
}

func (c *guardedConn) rejectf(format string, args ...any) error {
	return fmt.Errorf("%w: broker %q: %s", ErrResponseRejected, c.addr, fmt.Sprintf(format, args...))
}

// responseLimits implements the table in the package documentation.
func responseLimits(key kmsg.Key, brokers int64) (frameBytes, decodedBytes int64) {
	switch {
	case layouts[key].body == nil:
		return uncheckedBytesMax, 0
	case key == kmsg.Fetch:
		return FetchResponseBytesMax, fetchDecodedBytesMax
	case key == kmsg.Metadata:
		return ResponseBytesMax, 2 * ResponseBytesMax
	default:
		share := 2 * ResponseBytesMax / max(brokers, 2)
		return share, 2 * share
	}
}
