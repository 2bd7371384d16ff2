package guard

import "encoding/binary"

// Constants from the HTTP/2 (RFC 9113) and gRPC wire formats.
const (
	clientPrefaceBytes = 24
	frameHeaderBytes   = 9
	grpcPrefixBytes    = 5

	frameData           = 0x0
	frameHeaders        = 0x1
	frameRST            = 0x3
	frameGoAway         = 0x7
	frameContinuation   = 0x9
	goAwayBytes         = 8 // last stream ID and error code
	codeNoError         = 0x0
	codeEnhanceYourCalm = 0xb
	flagEndStream       = 0x1
	flagPadded          = 0x8
	streamIDMask        = 1<<31 - 1
	unknownPadding      = -1
)

// frameParser incrementally parses one direction of an HTTP/2 connection. It does not validate the
// input, because gRPC rejects invalid HTTP/2.
type frameParser struct {
	sink frameSink

	preface int // bytes of the client preface not yet read
	head    [frameHeaderBytes]byte
	headLen int // bytes in head, which holds a frame header or the start of a GOAWAY payload
	// The remaining fields describe the current frame.
	kind, flags byte
	stream      uint32
	remaining   int // payload bytes not yet read
	padding     int // trailing padding bytes; unknownPadding until the length is read
}

// frameSink receives the events of a frameParser: begin for each frame header, data for each piece
// of a DATA payload, end when the sender closes or resets a stream, and goAway for a GOAWAY frame.
type frameSink interface {
	sendPartial(kind byte, stream uint32, payload int)
	data(stream uint32, piece []byte)
	end(stream uint32, reset bool)
	goAway(code uint32)
}

func (f *frameParser) feed(b []byte) {
	for len(b) > 0 {
		switch {
		case f.preface > 0:
			n := min(f.preface, len(b))
			f.preface, b = f.preface-n, b[n:]
		case f.remaining > 0:
			n := min(f.remaining, len(b))
			f.parsePayload(b[:n])
			b = b[n:]
		default:
			n := copy(f.head[f.headLen:], b)
			f.headLen, b = f.headLen+n, b[n:]
			if f.headLen == frameHeaderBytes {
				f.parseHeader()
			}
		}
	}
}

func (f *frameParser) parseHeader() {
	f.headLen = 0
	f.remaining = int(f.head[0])<<16 | int(f.head[1])<<8 | int(f.head[2])
	f.kind, f.flags, f.stream, f.padding = f.head[3], f.head[4], binary.BigEndian.Uint32(f.head[5:])&streamIDMask, 0
	if f.kind == frameData && f.flags&flagPadded != 0 {
		f.padding = unknownPadding
	}
	f.sink.sendPartial(f.kind, f.stream, f.remaining)
	if f.remaining == 0 {
		f.finishFrame()
	}
}

func (f *frameParser) parsePayload(b []byte) {
	f.remaining -= len(b)
	if f.kind == frameData {
		if f.padding == unknownPadding {
			f.padding, b = int(b[0]), b[1:]
		}
		if extra := f.padding - f.remaining; extra > 0 {
			b = b[:max(0, len(b)-extra)]
		}
		if len(b) > 0 {
			f.sink.data(f.stream, b)
		}
	}
	if f.kind == frameGoAway {
		f.headLen += copy(f.head[f.headLen:goAwayBytes], b)
	}
	if f.remaining == 0 {
		f.finishFrame()
	}
}

func (f *frameParser) finishFrame() {
	if f.kind == frameGoAway && f.headLen == goAwayBytes {
		f.sink.goAway(binary.BigEndian.Uint32(f.head[4:]))
	}
	f.headLen = 0
	if reset := f.kind == frameRST; reset || (f.kind == frameData || f.kind == frameHeaders) && f.flags&flagEndStream != 0 {
		f.sink.end(f.stream, reset)
	}
}

// messageTracker finds the boundaries of the gRPC messages in one stream's DATA frames.
type messageTracker struct {
	prefix    [grpcPrefixBytes]byte
	prefixLen int   // bytes of prefix received
	remaining int64 // bytes of the message not yet received
	held      int64 // bytes received of the incomplete message
}

// consume processes a piece of a DATA payload and returns the change in m.held.
func (m *messageTracker) consume(b []byte) (change int64) {
	before := m.held
	for len(b) > 0 {
		if m.prefixLen < grpcPrefixBytes {
			n := copy(m.prefix[m.prefixLen:], b)
			m.prefixLen, m.held, b = m.prefixLen+n, m.held+int64(n), b[n:]
			if m.prefixLen < grpcPrefixBytes {
				break
			}
			m.remaining = int64(binary.BigEndian.Uint32(m.prefix[1:]))
		}
		n := min(m.remaining, int64(len(b)))
		m.remaining, m.held, b = m.remaining-n, m.held+n, b[n:]
		if m.remaining == 0 {
			m.prefixLen, m.held = 0, 0
		}
	}
	return m.held - before
}
