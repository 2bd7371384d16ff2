package guardtest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

// FrameBytesMax is the default maximum size of an HTTP/2 frame.
const FrameBytesMax = 16 << 10

// Client is a raw HTTP/2 client connection. Its methods are safe for concurrent use.
type Client struct {
	net.Conn

	writeMu       sync.Mutex // guards framer, headerEncoder, headerBlock and nextStreamID
	framer        *http2.Framer
	headerEncoder *hpack.Encoder
	headerBlock   bytes.Buffer // output buffer of headerEncoder
	nextStreamID  uint32
	readerDone    chan struct{}

	mu              sync.Mutex // guards received and receivedChanged
	received        ReceivedFrames
	receivedChanged chan struct{} // closed and replaced whenever received changes
}

// ReceivedFrames summarizes what the client has received from the server.
type ReceivedFrames struct {
	// StreamOutcomes records how each stream ended, by stream ID. For a reset stream, the value is
	// "RST" and the error code. Otherwise it is the gRPC status code, a space and the status
	// message, such as "0 " for success.
	StreamOutcomes          map[uint32]string
	GoAwayReason            string           // error code and debug data of the GOAWAY frame
	DataBytes               int64            // total payload bytes of DATA frames
	WindowIncrementByStream map[uint32]int64 // sum of window updates by stream ID; 0 is the connection
	PingAckCount            int              // number of PING acknowledgments
	// Settings holds the values from the server's SETTINGS frames.
	Settings map[http2.SettingID]uint32
	Closed   bool // true once the connection has ended
}

// DialTCP opens a TCP connection that has the given loopback address as its source. A server treats
// each source address as a separate host.
func DialTCP(ctx context.Context, from, to string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	return d.DialContext(ctx, "tcp", to)
}

// Dial connects and sends the HTTP/2 client preface and settings. If the server closes the
// connection immediately, Dial still succeeds and ReceivedFrames.Closed becomes true.
func Dial(ctx context.Context, from, to string, settings ...http2.Setting) (*Client, error) {
	conn, err := DialTCP(ctx, from, to)
	if err != nil {
		return nil, err
	}
	return NewClient(conn, settings...), nil
}

// NewClient takes ownership of conn and sends the HTTP/2 client preface and settings. If conn is
// closed, ReceivedFrames.Closed becomes true.
func NewClient(conn net.Conn, settings ...http2.Setting) *Client {
	c := &Client{
		Conn:            conn,
		nextStreamID:    1,
		readerDone:      make(chan struct{}),
		receivedChanged: make(chan struct{}),
		framer:          http2.NewFramer(conn, conn),
		received: ReceivedFrames{
			StreamOutcomes:          map[uint32]string{},
			WindowIncrementByStream: map[uint32]int64{},
			Settings:                map[http2.SettingID]uint32{},
		},
	}

	c.headerEncoder = hpack.NewEncoder(&c.headerBlock)
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil) // default HPACK table size
	c.framer.SetReuseFrames()
	if _, err := conn.Write([]byte(http2.ClientPreface)); err == nil {
		_ = c.framer.WriteSettings(settings...) // a write error shows up as ReceivedFrames.Closed
	}

	go c.readFramesLoop() // runs until the connection closes
	return c
}

// Close closes the connection and waits for its reader. The server may already have closed it.
func (c *Client) Close() error {
	err := c.Conn.Close()
	<-c.readerDone
	return err
}

func (c *Client) readFramesLoop() {
	defer close(c.readerDone)
	for {
		f, err := c.framer.ReadFrame()
		if err != nil {
			c.updateReceived(func(s *ReceivedFrames) { s.Closed = true })
			return
		}

		switch f := f.(type) {
		case *http2.SettingsFrame:
			if !f.IsAck() {
				c.updateReceived(func(s *ReceivedFrames) {
					// The callback never returns an error.
					_ = f.ForeachSetting(func(one http2.Setting) error {
						s.Settings[one.ID] = one.Val
						return nil
					})
				})

				// A write error is ignored, because the next ReadFrame fails too.
				_ = c.withWriteLock(c.framer.WriteSettingsAck)
			}
		case *http2.PingFrame:
			if f.IsAck() {
				c.updateReceived(func(s *ReceivedFrames) { s.PingAckCount++ })
				continue
			}
			_ = c.withWriteLock(func() error { return c.framer.WritePing(true, f.Data) })
		case *http2.WindowUpdateFrame:
			c.updateReceived(func(s *ReceivedFrames) { s.WindowIncrementByStream[f.StreamID] += int64(f.Increment) })
		case *http2.DataFrame:
			c.updateReceived(func(s *ReceivedFrames) { s.DataBytes += int64(len(f.Data())) })
		case *http2.RSTStreamFrame:
			c.updateReceived(func(s *ReceivedFrames) { s.recordStreamOutcome(f.StreamID, "RST "+f.ErrCode.String()) })
		case *http2.GoAwayFrame:
			c.updateReceived(func(s *ReceivedFrames) {
				s.GoAwayReason = f.ErrCode.String() + " " + string(f.DebugData())
			})
		case *http2.MetaHeadersFrame:
			c.recordTrailers(f)
		}
	}
}

func (c *Client) recordTrailers(f *http2.MetaHeadersFrame) {
	code, message := "", ""
	for _, h := range f.Fields {
		switch h.Name {
		case "grpc-status":
			code = h.Value
		case "grpc-message":
			message = h.Value
		}
	}

	if code != "" {
		c.updateReceived(func(s *ReceivedFrames) { s.recordStreamOutcome(f.StreamID, code+" "+message) })
	}
}

func (s *ReceivedFrames) recordStreamOutcome(id uint32, outcome string) {
	if _, ok := s.StreamOutcomes[id]; !ok { // keep the first outcome, since a reset may follow the status
		s.StreamOutcomes[id] = outcome
	}
}

func (c *Client) updateReceived(f func(*ReceivedFrames)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.received)
	close(c.receivedChanged)
	c.receivedChanged = make(chan struct{})
}

func (c *Client) withWriteLock(f func() error) error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return f()
}

// Await waits until cond returns true or ctx ends. cond must not retain its argument.
func (c *Client) Await(ctx context.Context, cond func(*ReceivedFrames) bool) error {
	for {
		c.mu.Lock()
		ok := cond(&c.received)
		changed := c.receivedChanged
		seen := fmt.Sprintf("%d streams ended, GOAWAY %q, closed %v",
			len(c.received.StreamOutcomes), c.received.GoAwayReason, c.received.Closed)
		c.mu.Unlock()

		if ok {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", ctx.Err(), seen)
		}
	}
}

// OpenStream starts a call and returns its stream ID. extraHeaders are sent in addition to those
// that gRPC requires. Large headers are split across CONTINUATION frames.
func (c *Client) OpenStream(path string, extraHeaders ...hpack.HeaderField) (id uint32, err error) {
	fields := append([]hpack.HeaderField{
		{Name: ":method", Value: "POST"},
		{Name: ":scheme", Value: "http"},
		{Name: ":path", Value: path},
		{Name: ":authority", Value: "hostile"},
		{Name: "content-type", Value: "application/grpc"},
		{Name: "te", Value: "trailers"},
	}, extraHeaders...)

	err = c.withWriteLock(func() error {
		id = c.nextStreamID
		c.nextStreamID += 2
		c.headerBlock.Reset()
		for _, f := range fields {
			if err := c.headerEncoder.WriteField(f); err != nil {
				return err
			}
		}

		part := c.headerBlock.Next(FrameBytesMax)
		err := c.framer.WriteHeaders(http2.HeadersFrameParam{
			StreamID:      id,
			BlockFragment: part,
			EndHeaders:    c.headerBlock.Len() == 0,
		})
		for err == nil && c.headerBlock.Len() > 0 {
			part = c.headerBlock.Next(FrameBytesMax)
			err = c.framer.WriteContinuation(id, c.headerBlock.Len() == 0, part)
		}
		return err
	})
	return id, err
}

// Send sends b on a stream and ignores flow control. If end is true, it half-closes the stream.
func (c *Client) Send(id uint32, b []byte, end bool) error {
	return c.SendInFrames(id, b, FrameBytesMax, end)
}

// SendInFrames is like Send, but splits b into frames of at most frameBytes.
func (c *Client) SendInFrames(id uint32, b []byte, frameBytes int, end bool) error {
	return c.withWriteLock(func() error {
		for {
			part := b[:min(len(b), frameBytes)]
			b = b[len(part):]
			if err := c.framer.WriteData(id, end && len(b) == 0, part); err != nil || len(b) == 0 {
				return err
			}
		}
	})
}

// Ping sends a PING frame.
func (c *Client) Ping() error {
	return c.withWriteLock(func() error { return c.framer.WritePing(false, [8]byte{}) })
}

// Reset cancels a stream with an RST_STREAM frame.
func (c *Client) Reset(id uint32) error {
	return c.withWriteLock(func() error { return c.framer.WriteRSTStream(id, http2.ErrCodeCancel) })
}

// EncodeMessage marshals m and prepends the gRPC message prefix.
func EncodeMessage(m proto.Message) ([]byte, error) {
	b, err := proto.Marshal(m)
	return append(GRPCLengthPrefix(false, len(b)), b...), err
}

// GRPCLengthPrefix returns the five-byte gRPC prefix for a message of n bytes.
func GRPCLengthPrefix(compressed bool, n int) []byte {
	p := make([]byte, 5)
	if compressed {
		p[0] = 1
	}
	binary.BigEndian.PutUint32(p[1:], uint32(n))
	return p
}
