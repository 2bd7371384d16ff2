package guard

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc/codes"
	grpcgzip "google.golang.org/grpc/encoding/gzip" // with which answers go out as requests came in
	"google.golang.org/grpc/status"
)

// A message may be a thousand times as large as what has come of it. gRPC inflates one before anybody can say whether there
// is room for it; so the server's decompressor leaves it as it came, and Codec, which knows by then whose it is, inflates
// it within Limits.InflatedBytes. What a call holds of that it gives back when it takes its next message, or ends.
//
//	gRPC --as it came--> asItCame --> Codec: is there room for the next part? --> inflate it --> unpack

// asItCame is the decompressor of a server with Codec.
type asItCame struct{}

// Type is part of grpc.Decompressor.
func (asItCame) Type() string { return grpcgzip.Name }

// Do is part of grpc.Decompressor.
func (asItCame) Do(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(r)
	if err == nil && !isPacked(b) {
		err = gzip.ErrHeader
	}
	return b, err
}

// isPacked tells what asItCame has passed from a message as it is. No message begins so: it would be with a field of a wire
// type that there is not.
func isPacked(b []byte) bool { return len(b) > 1 && b[0] == 0x1f && b[1] == 0x8b }

// arrival is a message that a call waits for.
type arrival struct {
	into    any
	conn    *conn // nil = unknown
	held    int   // bytes inflated
	refusal error // Codec's errors are all INTERNAL to gRPC: what is none leaves the message empty
}

// await makes a what gRPC is given in place of m.
func (a *arrival) await(m any) *arrival {
	a.release()
	a.into = m
	return a
}

// came says how that went.
func (a *arrival) came(err error) error {
	if err == nil {
		err = a.refusal
	}
	if a.conn != nil && status.Code(err) == codes.Internal { // gRPC's word for a message that it can't decompress or decode
		a.conn.listener.offended(a.conn, 1)
	}
	return err
}

// release gives back what the last message held.
func (a *arrival) release() {
	if a.held > 0 {
		a.conn.listener.inflated(a.conn, -a.held)
		a.held = 0
	}
}

// hold takes room for n bytes more.
func (a *arrival) hold(n int) bool {
	if a.conn == nil {
		return true
	}
	if !a.conn.listener.inflated(a.conn, n) {
		return false
	}
	a.held += n
	return true
}

// inflated counts what compressed messages have become. No host gets more than what it leaves free.
func (l *Listener) inflated(c *conn, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.hosts[c.host]
	if n > 0 && (h == nil || h.inflated+n > l.limits.InflatedBytes-l.inflatedBytes) {
		return false
	}
	l.inflatedBytes += n
	h.inflated += n // forget keeps hosts that have some
	return true
}

var errNoRoom, errTooLong = errors.New("no memory is available to decompress the message"), errors.New("decompressed message is too large")

// unpack returns the message that b is, inflated if need be. With a.refusal it has not.
func (a *arrival) unpack(b []byte) ([]byte, error) {
	if !isPacked(b) {
		return b, nil
	}
	if a.conn == nil {
		return inflate(b, inflatedStrangeMax, a.hold)
	}
	l := a.conn.listener
	out, err := inflate(b, l.limits.MessageBytes, a.hold)
	switch {
	case errors.Is(err, errNoRoom):
		a.refusal, err = l.noRoom, nil
	case errors.Is(err, errTooLong):
		a.refusal, err = status.Errorf(codes.ResourceExhausted, "decompressed message exceeds the limit of %d bytes", l.limits.MessageBytes), nil
	}
	if a.refusal != nil {
		l.counters.Inflated.Add(1)
	}
	return out, err
}

var inflaters = sync.Pool{New: func() any { return new(gzip.Reader) }}

// inflate takes room before it fills it.
func inflate(b []byte, most int, hold func(int) bool) (out []byte, err error) {
	r := inflaters.Get().(*gzip.Reader)
	defer inflaters.Put(r)
	if err := r.Reset(bytes.NewReader(b)); err != nil {
		return nil, err
	}
	for next := max(inflatedSize(b), inflatedMin); ; next = 2 * cap(out) {
		next = min(next, most) + 1 // the end shows when there is room beyond it
		if !hold(next - cap(out)) {
			return nil, errNoRoom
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
		case len(out) > most:
			return nil, errTooLong
		}
	}
}

// inflatedSize is what the end of b claims, if that can be.
func inflatedSize(b []byte) int {
	if len(b) < 4 {
		return 0
	}
	return min(int(binary.LittleEndian.Uint32(b[len(b)-4:])), inflateRatioMax*len(b))
}
