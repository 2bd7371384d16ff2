package outgoing

import (
	"net"

	"google.golang.org/grpc/mem"
)

const (
	// copiedBytesMax is the size up to which a part is copied. Copying that much costs about the
	// same as writing one more buffer.
	copiedBytesMax = 4 << 10
	// refCountedBytesMin exceeds the size below which gRPC does not reference-count a buffer.
	refCountedBytesMin = 2 << 10
	// partHeaderBytes estimates the size of the header before each part.
	partHeaderBytes = 16
)

// Message is an encoded message for a socket. It refers to its large parts instead of copying them,
// so they must not change until it has been written.
type Message struct {
	// Own holds the bytes between the referenced parts. The encoder appends to it directly.
	Own    []byte
	parts  []part
	buffer *[]byte // the pooled buffer that backs Own
}

// part is a referenced slice that is inserted into the message after Own[:offset].
type part struct {
	offset int
	bytes  []byte
}

// NewMessage returns an empty message with capacity for the headers of parts and for those parts
// that Add copies.
func NewMessage(parts [][]byte) *Message {
	own := refCountedBytesMin
	for _, p := range parts {
		if own += partHeaderBytes; len(p) <= copiedBytesMax {
			own += len(p)
		}
	}
	b := pool.Get(own)
	return &Message{Own: (*b)[:0], buffer: b}
}

// Add appends a part. Even a large part has its last byte copied, so that the message always ends
// in Own, which Slice relies on.
func (m *Message) Add(b []byte) {
	if last := len(b) - 1; last >= copiedBytesMax {
		m.parts = append(m.parts, part{len(m.Own), b[:last]})
		b = b[last:]
	}
	m.Own = append(m.Own, b...)
}

// Refers reports whether the message refers to any part instead of holding a copy.
func (m *Message) Refers() bool { return len(m.parts) > 0 }

// Len returns the size of the message in bytes.
func (m *Message) Len() int {
	n := len(m.Own)
	for _, p := range m.parts {
		n += len(p.bytes)
	}
	return n
}

// each calls f for each piece of the message in order, with either a part or the bounds of a range
// of Own.
func (m *Message) each(f func(part []byte, from, to int)) {
	done := 0
	for _, p := range m.parts {
		if p.offset > done {
			f(nil, done, p.offset)
		}
		f(p.bytes, 0, 0)
		done = p.offset
	}
	if done < len(m.Own) {
		f(nil, done, len(m.Own))
	}
}

// Buffers returns the message for writev. Call Release after it has been written.
func (m *Message) Buffers() net.Buffers {
	all := make(net.Buffers, 0, 2*len(m.parts)+1)
	m.each(func(part []byte, from, to int) {
		if part == nil {
			part = m.Own[from:to]
		}
		all = append(all, part)
	})
	return all
}

// Release returns the buffer of Own to the pool.
func (m *Message) Release() {
	*m.buffer = m.Own
	pool.Put(m.buffer)
	m.Own, m.parts, m.buffer = nil, nil, nil
}

// Slice returns the message for gRPC. When gRPC drops its last reference to Own, the buffer is
// released and written is called. gRPC reads in order and the message ends in Own, so all parts
// have been read by then.
func (m *Message) Slice(written func()) mem.BufferSlice {
	*m.buffer = m.Own
	own := mem.NewBuffer(m.buffer, notifyingPool(written))
	defer own.Free()
	all := make(mem.BufferSlice, 0, 2*len(m.parts)+1)
	m.each(func(part []byte, from, to int) {
		if part == nil {
			all = append(all, own.Slice(from, to))
		} else {
			all = append(all, mem.SliceBuffer(part))
		}
	})
	return all
}

// notifyingPool is the mem.BufferPool of a message's own buffer. It is called when that buffer is
// returned.
type notifyingPool func()

// Get implements mem.BufferPool.
func (notifyingPool) Get(length int) *[]byte { return pool.Get(length) }

// Put implements mem.BufferPool.
func (written notifyingPool) Put(b *[]byte) {
	pool.Put(b)
	written()
}
