package guard

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc/codes"
	// Importing this package also registers its compressor, so gRPC responds to a gzipped request
	// with a gzipped response.
	grpcgzip "google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
)

// A compressed message can expand about a thousandfold, and gRPC would decompress it before any
// memory check. The server's decompressor therefore passes the message through unchanged. Codec
// decompresses it later, when it knows the sending host and can enforce
// Limits.DecompressedBytesMax. A call releases that memory when it receives its next message or
// ends.
//
//	gRPC -> passthroughDecompressor -> Codec: reserve memory -> decompress -> unmarshal

// passthroughDecompressor leaves gzip data compressed, so that Codec can decompress it.
type passthroughDecompressor struct{}

// Type implements grpc.Decompressor.
func (passthroughDecompressor) Type() string { return grpcgzip.Name }

// Do implements grpc.Decompressor.
func (passthroughDecompressor) Do(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(r)
	if err == nil && !isGzip(b) {
		err = gzip.ErrHeader
	}
	return b, err
}

// isGzip reports whether b starts with the gzip magic number. A protobuf message never does,
// because the first byte would be a tag with an invalid wire type.
func isGzip(b []byte) bool { return len(b) > 1 && b[0] == 0x1f && b[1] == 0x8b }

// messageReceiveState wraps the message that a call is receiving, so that Codec knows which host
// sent it and can apply that host's limits.
type messageReceiveState struct {
	destinationMessage         any
	receivedBytes              int    // size of the current message as it arrived
	conn                       *conn  // nil if the connection is unknown
	streamID                   uint32 // 0 unless the Listener counts unread data
	reservedDecompressionBytes int    // bytes reserved for the decompressed message
	// limitErr is set if the current message exceeded a limit and was not decoded. It is stored
	// here because gRPC would turn an error returned by the codec into INTERNAL.
	limitErr error
}

// ReceivedBytes returns the size of a message that RecvMsg has received into m, for a stream
// interceptor. ok is false if the service was not registered through WrapServiceRegistrar.
func ReceivedBytes(m any) (bytes int, ok bool) {
	if a, ok := m.(*messageReceiveState); ok {
		return a.receivedBytes, true
	}
	return 0, false
}

// prepareReceive prepares to receive the call's next message into m. Pass the result to gRPC's
// RecvMsg in place of m. It also releases the memory reserved for decompressing the previous
// message.
func (a *messageReceiveState) prepareReceive(m any) *messageReceiveState {
	a.releaseMemory()
	a.recordRead(0)
	a.destinationMessage = m
	return a
}

// finishReceive takes the error from gRPC's RecvMsg and returns the error to pass on to the
// handler. If RecvMsg succeeded but the message exceeded a limit, it returns a.limitErr. It counts
// an undecodable message as a protocol violation by the sending host.
func (a *messageReceiveState) finishReceive(err error) error {
	if err == nil {
		err = a.limitErr
	}
	// gRPC returns INTERNAL for a message that it cannot decompress or decode.
	if a.conn != nil && status.Code(err) == codes.Internal {
		a.conn.listener.recordProtocolViolations(a.conn, 1)
	}
	return err
}

// releaseMemory frees the memory reserved for the previous message.
func (a *messageReceiveState) releaseMemory() {
	if a.reservedDecompressionBytes > 0 {
		a.conn.listener.reserveDecompressionMemory(a.conn, -a.reservedDecompressionBytes)
		a.reservedDecompressionBytes = 0
	}
}

// reserveMemory reserves n more bytes of decompression memory and reports whether it succeeded.
func (a *messageReceiveState) reserveMemory(n int) bool {
	if a.conn == nil {
		return true
	}
	if !a.conn.listener.reserveDecompressionMemory(a.conn, n) {
		return false
	}
	a.reservedDecompressionBytes += n
	return true
}

// reserveDecompressionMemory reserves n bytes of decompression memory for c's host, or frees memory
// if n is negative. So that one host cannot take all of the memory, it returns false if the host
// would then hold more than is free now.
func (l *Listener) reserveDecompressionMemory(c *conn, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	h := l.hosts[c.host]
	if n > 0 && (h == nil || h.decompressedBytes+n > l.limits.DecompressedBytesMax-l.decompressedBytes) {
		return false
	}

	l.decompressedBytes += n
	// h is not nil, even when freeing memory: a host stays in l.hosts as long as it has memory
	// reserved.
	h.decompressedBytes += n
	return true
}

var errInflateNoMemory, errInflateTooLarge = errors.New("no memory is available to decompress the message"),
	errors.New("decompressed message is too large")

// decompress decompresses b if it is gzip data, and otherwise returns b unchanged. If decompression
// would exceed a limit of the Listener, it sets a.limitErr and returns (nil, nil).
func (a *messageReceiveState) decompress(b []byte) ([]byte, error) {
	if !isGzip(b) {
		return b, nil
	}
	if a.conn == nil {
		return inflate(b, unknownHostInflateBytesMax, a.reserveMemory)
	}

	l := a.conn.listener
	out, err := inflate(b, l.limits.MessageBytesMax, a.reserveMemory)
	switch {
	case errors.Is(err, errInflateNoMemory):
		a.limitErr = l.errNoMemory
		err = nil
	case errors.Is(err, errInflateTooLarge):
		a.limitErr = status.Errorf(codes.ResourceExhausted, "decompressed message exceeds the limit of %d bytes",
			l.limits.MessageBytesMax)
		err = nil
	}

	if a.limitErr != nil {
		l.counters.Inflated.Add(1)
	}
	return out, err
}

var gzipReaderPool = sync.Pool{New: func() any { return new(gzip.Reader) }}

// inflate decompresses the gzip data b, and fails if the result exceeds limit bytes. Before it
// grows its buffer, it calls reserve with the number of additional bytes, and fails if reserve
// returns false.
func inflate(b []byte, limit int, reserve func(int) bool) (out []byte, err error) {
	r := gzipReaderPool.Get().(*gzip.Reader)
	defer gzipReaderPool.Put(r)

	if err := r.Reset(bytes.NewReader(b)); err != nil {
		return nil, err
	}

	for next := max(sizeFromGzipTrailer(b), inflateBufferBytesMin); ; next = 2 * cap(out) {
		// Allocate one extra byte, so that a read can still return io.EOF when the data has exactly
		// the expected size.
		next = min(next, limit) + 1
		if !reserve(next - cap(out)) {
			return nil, errInflateNoMemory
		}

		out = append(make([]byte, 0, next), out...)
		for err == nil && len(out) < cap(out) {
			var n int
			n, err = r.Read(out[len(out):cap(out)])
			out = out[:len(out)+n]
		}

		switch {
		case errors.Is(err, io.EOF):
			return out, nil
		case err != nil:
			return nil, err
		case len(out) > limit:
			return nil, errInflateTooLarge
		}
	}
}

// sizeFromGzipTrailer returns the size claimed by the gzip trailer of b, capped at the largest
// possible expansion.
func sizeFromGzipTrailer(b []byte) int {
	if len(b) < 4 {
		return 0
	}
	return min(int(binary.LittleEndian.Uint32(b[len(b)-4:])), gzipCompressionRatioMax*len(b))
}
