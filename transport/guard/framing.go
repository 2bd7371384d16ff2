package guard

import "encoding/binary"

// Constants from the HTTP/2 (RFC 9113) and gRPC wire formats.
const (
	clientPrefaceBytes = 24
	frameHeaderBytes   = 9
	grpcPrefixBytes    = 5

	frameData             = 0x0
	frameHeaders          = 0x1
	frameRST              = 0x3
	frameGoAway           = 0x7
	frameContinuation     = 0x9
	goAwayFixedFieldBytes = 8 // size of a GOAWAY frame's fixed fields: last stream ID and error code
	codeNoError           = 0x0
	codeEnhanceYourCalm   = 0xb
	flagEndStream         = 0x1
	flagPadded            = 0x8
	streamIDMask          = 1<<31 - 1
	unknownPadding        = -1
)

// frameParser incrementally parses one direction of an HTTP/2 connection. It does not validate the
// input, because gRPC rejects invalid HTTP/2.
type frameParser struct {
	sink frameSink

	prefaceBytesLeft int // bytes of the client preface not yet read
	headerBuf        [frameHeaderBytes]byte
	// headerLen is the number of bytes in headerBuf. The buffer collects a frame header, and is
	// reused for the start of a GOAWAY payload.
	headerLen int
	// The remaining fields describe the current frame.
	frameType, flags byte
	streamID         uint32
	payloadBytesLeft int // payload bytes not yet read
	paddingBytes     int // trailing padding bytes; unknownPadding until the length is read
}

// frameSink receives the events of a frameParser: onFrameHeader for each frame header, onData for
// each piece of a DATA payload, onStreamEnd when the sender closes or resets a stream, and onGoAway
// for a GOAWAY frame.
type frameSink interface {
	onFrameHeader(kind byte, stream uint32, payload int)
	onData(stream uint32, piece []byte)
	onStreamEnd(stream uint32, reset bool)
	onGoAway(code uint32)
}

func (f *frameParser) feed(b []byte) {
	for len(b) > 0 {
		switch {
		case f.prefaceBytesLeft > 0:
			n := min(f.prefaceBytesLeft, len(b))
			f.prefaceBytesLeft = f.prefaceBytesLeft - n
			b = b[n:]
		case f.payloadBytesLeft > 0:
			n := min(f.payloadBytesLeft, len(b))
			f.parsePayload(b[:n])
			b = b[n:]
		default:
			n := copy(f.headerBuf[f.headerLen:], b)
			f.headerLen = f.headerLen + n
			b = b[n:]
			if f.headerLen == frameHeaderBytes {
				f.parseHeader()
			}
		}
	}
}

func (f *frameParser) parseHeader() {
	f.headerLen = 0
	f.payloadBytesLeft = int(f.headerBuf[0])<<16 | int(f.headerBuf[1])<<8 | int(f.headerBuf[2])
	f.frameType, f.flags, f.streamID, f.paddingBytes =
		f.headerBuf[3], f.headerBuf[4], binary.BigEndian.Uint32(f.headerBuf[5:])&streamIDMask, 0
	if f.frameType == frameData && f.flags&flagPadded != 0 {
		f.paddingBytes = unknownPadding
	}

	f.sink.onFrameHeader(f.frameType, f.streamID, f.payloadBytesLeft)
	if f.payloadBytesLeft == 0 {
		f.finishFrame()
	}
}

func (f *frameParser) parsePayload(b []byte) {
	f.payloadBytesLeft -= len(b)
	if f.frameType == frameData {
		if f.paddingBytes == unknownPadding {
			f.paddingBytes = int(b[0])
			b = b[1:]
		}
		if extra := f.paddingBytes - f.payloadBytesLeft; extra > 0 {
			b = b[:max(0, len(b)-extra)]
		}
		if len(b) > 0 {
			f.sink.onData(f.streamID, b)
		}
	}

	if f.frameType == frameGoAway {
		f.headerLen += copy(f.headerBuf[f.headerLen:goAwayFixedFieldBytes], b)
	}
	if f.payloadBytesLeft == 0 {
		f.finishFrame()
	}
}

func (f *frameParser) finishFrame() {
	if f.frameType == frameGoAway && f.headerLen == goAwayFixedFieldBytes {
		f.sink.onGoAway(binary.BigEndian.Uint32(f.headerBuf[4:]))
	}
	f.headerLen = 0
	reset := f.frameType == frameRST
	if reset || (f.frameType == frameData || f.frameType == frameHeaders) && f.flags&flagEndStream != 0 {
		f.sink.onStreamEnd(f.streamID, reset)
	}
}

// grpcMessageTracker finds the boundaries of the gRPC messages in one stream's DATA frames.
type grpcMessageTracker struct {
	lengthPrefix        [grpcPrefixBytes]byte
	prefixBytesRead     int   // bytes of prefix received
	messageBytesLeft    int64 // bytes of the message not yet received
	partialMessageBytes int64 // bytes received of the incomplete message
}

// consume processes a piece of a DATA payload and returns the change in m.partialMessageBytes.
func (m *grpcMessageTracker) consume(b []byte) (change int64) {
	before := m.partialMessageBytes
	for len(b) > 0 {
		if m.prefixBytesRead < grpcPrefixBytes {
			n := copy(m.lengthPrefix[m.prefixBytesRead:], b)
			m.prefixBytesRead = m.prefixBytesRead + n
			m.partialMessageBytes = m.partialMessageBytes + int64(n)
			b = b[n:]
			if m.prefixBytesRead < grpcPrefixBytes {
				break
			}
			m.messageBytesLeft = int64(binary.BigEndian.Uint32(m.lengthPrefix[1:]))
		}

		n := min(m.messageBytesLeft, int64(len(b)))
		m.messageBytesLeft = m.messageBytesLeft - n
		m.partialMessageBytes = m.partialMessageBytes + n
		b = b[n:]
		if m.messageBytesLeft == 0 {
			m.prefixBytesRead = 0
			m.partialMessageBytes = 0
		}
	}
	return m.partialMessageBytes - before
}
