package outgoing

import (
	"net"

	"google.golang.org/grpc/mem"
)

const (
	// copiedPartBytesMax is the size up to which a part is copied. Copying that much costs about
	// the same as writing one more buffer.
	copiedPartBytesMax = 4 << 10
	// refCountedBytesMin is the minimum size of a message's buffer. gRPC does not reference-count
	// very small buffers, so it would never release them.
	refCountedBytesMin = 2 << 10
	// partHeaderBytes estimates the size of the header before each part.
	partHeaderBytes = 16
)

// Message is an encoded message for a socket. It refers to its large parts instead of copying them,
// so they must not change until it has been written.
type Message struct {
	// CopiedBytes holds everything in the message except the large parts that it references. The
	// encoder appends to it directly.
	CopiedBytes []byte
	parts       []referencedPart
	buffer      *[]byte // the pooled buffer that backs CopiedBytes
}

// referencedPart is a large slice that is not copied. It belongs in the message after
// CopiedBytes[:offset].
type referencedPart struct {
	offset int
	bytes  []byte
}

// NewMessage returns an empty message with capacity for the headers of parts and for those parts
// that Add copies.
func NewMessage(parts [][]byte) *Message {
	own := refCountedBytesMin
	for _, p := range parts {
		if own += partHeaderBytes; len(p) <= copiedPartBytesMax {
			own += len(p)
		}
	}
	b := bufferPool.Get(own)
	return &Message{CopiedBytes: (*b)[:0], buffer: b}
}

// Add appends b to the message. A small b is copied, and a large b is referenced except for its
// last byte. The message therefore always ends in CopiedBytes, which Slice relies on.
func (m *Message) Add(b []byte) {
	if last := len(b) - 1; last >= copiedPartBytesMax {
		m.parts = append(m.parts, referencedPart{len(m.CopiedBytes), b[:last]})
		b = b[last:]
	}
	m.CopiedBytes = append(m.CopiedBytes, b...)
}

// HasReferencedParts reports whether the message refers to any part instead of holding a copy.
func (m *Message) HasReferencedParts() bool { return len(m.parts) > 0 }

// Len returns the size of the message in bytes.
func (m *Message) Len() int {
	n := len(m.CopiedBytes)
	for _, p := range m.parts {
		n += len(p.bytes)
	}
	return n
}

// eachSegment calls f for each segment of the message, in order. f receives either a referenced
// part, or nil and the range CopiedBytes[from:to].
func (m *Message) eachSegment(f func(part []byte, from, to int)) {
	done := 0
	for _, p := range m.parts {
		if p.offset > done {
			f(nil, done, p.offset)
		}
		f(p.bytes, 0, 0)
		done = p.offset
	}
	if done < len(m.CopiedBytes) {
		f(nil, done, len(m.CopiedBytes))
	}
}

// Buffers returns the message for writev. Call Release after it has been written.
func (m *Message) Buffers() net.Buffers {
	all := make(net.Buffers, 0, 2*len(m.parts)+1)
	m.eachSegment(func(part []byte, from, to int) {
		if part == nil {
			part = m.CopiedBytes[from:to]
		}
		all = append(all, part)
	})
	return all
}

// Release returns the buffer of CopiedBytes to the pool.
func (m *Message) Release() {
	*m.buffer = m.CopiedBytes
	bufferPool.Put(m.buffer)
	m.CopiedBytes, m.parts, m.buffer = nil, nil, nil
}

// Slice returns the message as gRPC buffers, and calls written once gRPC has finished with all of
// them.
//
// It tracks only the release of CopiedBytes. That is enough, because gRPC reads in order and the
// message always ends in CopiedBytes.
func (m *Message) Slice(written func()) mem.BufferSlice {
	*m.buffer = m.CopiedBytes
	own := mem.NewBuffer(m.buffer, notifyingPool(written))
	defer own.Free()
	all := make(mem.BufferSlice, 0, 2*len(m.parts)+1)
	m.eachSegment(func(part []byte, from, to int) {
		if part == nil {
			all = append(all, own.Slice(from, to))
		} else {
			all = append(all, mem.SliceBuffer(part))
		}
	})
	return all
}

// notifyingPool is a mem.BufferPool that calls its function when gRPC returns a message's buffer.
type notifyingPool func()

// Get implements mem.BufferPool.
func (notifyingPool) Get(length int) *[]byte { return bufferPool.Get(length) }

// Put implements mem.BufferPool.
func (written notifyingPool) Put(b *[]byte) {
	bufferPool.Put(b)
	written()
}
