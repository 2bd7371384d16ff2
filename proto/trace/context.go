package trace

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

// Context identifies one span of a sampled trace. The zero value means that the operation is not
// sampled or that no context was propagated.
type Context struct {
	TraceID [16]byte
	SpanID  [8]byte
}

// Valid reports whether c identifies a span.
func (c Context) Valid() bool { return c.TraceID != [16]byte{} && c.SpanID != [8]byte{} }

// ID returns the trace ID in hexadecimal, or "" if c is not valid.
func (c Context) ID() string {
	if !c.Valid() {
		return ""
	}
	return hex.EncodeToString(c.TraceID[:])
}

// traceparentBytes is the length of a version 00 traceparent: 00-<trace ID>-<span ID>-<flags>.
const traceparentBytes = 2 + 1 + 32 + 1 + 16 + 1 + 2

// Traceparent formats c as a W3C traceparent header. It returns "" if c is not valid.
func (c Context) Traceparent() string {
	if !c.Valid() {
		return ""
	}

	var b [traceparentBytes]byte
	copy(b[:], "00-")
	hex.Encode(b[3:35], c.TraceID[:])
	b[35] = '-'
	hex.Encode(b[36:52], c.SpanID[:])
	copy(b[52:], "-01")
	return string(b[:])
}

// Decision is the sampling decision in a traceparent header.
type Decision uint8

// The sampling decisions.
const (
	// Undecided means that the traceparent is missing or invalid. The W3C standard requires an
	// invalid header to be ignored.
	Undecided Decision = iota
	// Dropped means that the caller decided not to sample the trace.
	Dropped
	// Sampled means that the caller samples the trace. The Context identifies the caller's span.
	Sampled
)

// Parse parses a traceparent header. The Context is valid only if the decision is Sampled. For
// versions after 00, Parse reads only the fields of version 00, as the W3C standard requires.
func Parse(s string) (Context, Decision) {
	if len(s) < traceparentBytes || s[2] != '-' || s[35] != '-' || s[52] != '-' {
		return Context{}, Undecided
	}

	var version, flags [1]byte
	var c Context
	ok := decodeLowerHex(version[:], s[:2]) && decodeLowerHex(c.TraceID[:], s[3:35]) &&
		decodeLowerHex(c.SpanID[:], s[36:52]) && decodeLowerHex(flags[:], s[53:55])
	switch {
	case !ok || !c.Valid() || version[0] == 0xff:
		return Context{}, Undecided
	case version[0] == 0 && len(s) > traceparentBytes, len(s) > traceparentBytes && s[traceparentBytes] != '-':
		return Context{}, Undecided
	case flags[0]&1 == 0:
		return Context{}, Dropped
	}

	return c, Sampled
}

// Derive computes a context deterministically from its arguments, so that several processes can add
// spans to one trace without exchanging a context.
func Derive(seed string, parts ...uint64) Context {
	data := []byte(seed)
	for _, p := range parts {
		data = binary.BigEndian.AppendUint64(data, p)
	}
	sum := sha256.Sum256(data)
	sum[0] |= 1 // an all-zero ID is invalid
	sum[16] |= 1
	return Context{TraceID: [16]byte(sum[:16]), SpanID: [8]byte(sum[16:24])}
}

// ParseID parses a trace ID in the format that Context.ID returns.
func ParseID(s string) (id [16]byte, ok bool) {
	ok = len(s) == 32 && decodeLowerHex(id[:], s) && id != [16]byte{}
	return id, ok
}

// decodeLowerHex decodes the lowercase hexadecimal string s into dst, and reports whether s is
// valid. s must be twice as long as dst.
func decodeLowerHex(dst []byte, s string) bool {
	for i := range dst {
		hi := hexDigitValue(s[2*i])
		lo := hexDigitValue(s[2*i+1])
		if hi > 15 || lo > 15 {
			return false
		}
		dst[i] = hi<<4 | lo
	}
	return true
}

func hexDigitValue(c byte) byte {
	switch {
	case '0' <= c && c <= '9':
		return c - '0'
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10
	default:
		return 0xff
	}
}
