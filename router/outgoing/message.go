package outgoing

import (
	"net"

	"google.golang.org/grpc/mem"
)

const (
	// These are the largest slices that AppendBytes copies into a message. Up to this size, a copy costs
	// no more than passing one more buffer to gRPC or to a socket.
	copiedPartBytesMax       = 4 << 10
	copiedSocketPartBytesMax = 512
	// messageBufferBytesMin is the minimum size of a message's buffer. gRPC does not
	// reference-count very small buffers, so it would never return such a buffer to the pool.
	messageBufferBytesMin = 2 << 10
	// partHeaderBytes estimates the size of the protocol header before each slice that is passed to
	// AppendBytes.
	partHeaderBytes = 16
)

// Message is an encoded response that is ready to be written to a socket. It refers to large
// slices, such as record batches, instead of copying them. Those slices must not change until the
// message has been written.
type Message struct {
	// CopiedBytes holds all bytes of the message except the large, referenced slices. The encoder
	// appends to CopiedBytes directly.
	CopiedBytes        []byte
	uncopiedSlices     []uncopiedSlice
	copiedBytesBuffer  *[]byte // the pooled buffer that backs CopiedBytes
	copiedPartBytesMax int
}

// uncopiedSlice is a large slice that a Message refers to instead of copying it. Its place in the
// message is after CopiedBytes[:offsetInCopiedBytes].
type uncopiedSlice struct {
	offsetInCopiedBytes int
	bytes               []byte
}

// NewMessage returns an empty message with enough capacity for the given parts, which are the byte
// slices that the caller will pass to AppendBytes. The capacity covers one header per part, and a
// copy of each small part.
func NewMessage(parts [][]byte) *Message { return newMessage(parts, copiedPartBytesMax) }

// NewSocketMessage is like NewMessage, for a message that is sent with NetBuffers.
func NewSocketMessage(parts [][]byte) *Message { return newMessage(parts, copiedSocketPartBytesMax) }

func newMessage(parts [][]byte, copiedPartBytesMax int) *Message {
	copiedBytes, uncopiedCount := messageBufferBytesMin, 0
	for _, p := range parts {
		copiedBytes += partHeaderBytes
		if len(p) <= copiedPartBytesMax {
			copiedBytes += len(p)
		} else {
			uncopiedCount++
		}
	}

	b := bufferPool.Get(copiedBytes)
	return &Message{(*b)[:0], make([]uncopiedSlice, 0, uncopiedCount), b, copiedPartBytesMax}
}

// AppendBytes appends b to the message. A small b is copied, and a large b is only referenced. The
// message never modifies b.
func (m *Message) AppendBytes(b []byte) {
	if len(b) > m.copiedPartBytesMax {
		m.uncopiedSlices = append(m.uncopiedSlices, uncopiedSlice{len(m.CopiedBytes), b})
		return
	}
	m.CopiedBytes = append(m.CopiedBytes, b...)
}

// HasUncopiedSlices reports whether the message refers to at least one large slice instead of
// holding a copy of it.
func (m *Message) HasUncopiedSlices() bool { return len(m.uncopiedSlices) > 0 }

// Len returns the size of the message in bytes.
func (m *Message) Len() int {
	n := len(m.CopiedBytes)
	for _, p := range m.uncopiedSlices {
		n += len(p.bytes)
	}
	return n
}

// forEachSegment calls f for each contiguous piece of the message, in order. For a referenced
// slice, f receives that slice as part. For copied bytes, part is nil and the piece is
// CopiedBytes[from:to].
func (m *Message) forEachSegment(f func(part []byte, from, to int)) {
	done := 0
	for _, p := range m.uncopiedSlices {
		if p.offsetInCopiedBytes > done {
			f(nil, done, p.offsetInCopiedBytes)
		}
		f(p.bytes, 0, 0)
		done = p.offsetInCopiedBytes
	}

	if done < len(m.CopiedBytes) {
		f(nil, done, len(m.CopiedBytes))
	}
}

// NetBuffers returns the message for writev. Call Release after it has been written.
func (m *Message) NetBuffers() net.Buffers {
	count := 0
	m.forEachSegment(func([]byte, int, int) { count++ })

	all := make(net.Buffers, 0, count)
	m.forEachSegment(func(part []byte, from, to int) {
		if part == nil {
			part = m.CopiedBytes[from:to]
		}
		all = append(all, part)
	})
	return all
}

// Reset empties the message, so that it no longer refers to any slice.
func (m *Message) Reset() { m.CopiedBytes, m.uncopiedSlices = m.CopiedBytes[:0], nil }

// Release returns the buffer of CopiedBytes to the pool.
func (m *Message) Release() {
	*m.copiedBytesBuffer = m.CopiedBytes
	bufferPool.Put(m.copiedBytesBuffer)
	m.CopiedBytes = nil
	m.uncopiedSlices = nil
	m.copiedBytesBuffer = nil
}

// GRPCBuffers returns the message as gRPC buffers. onWritten is called once gRPC has finished with
// all of them.
//
// To detect that moment, it is enough to watch for the release of the buffer behind CopiedBytes.
// gRPC reads the buffers in order, and the message is made to end in CopiedBytes.
func (m *Message) GRPCBuffers(onWritten func()) mem.BufferSlice {
	m.copyLastByte()
	*m.copiedBytesBuffer = m.CopiedBytes
	own := mem.NewBuffer(m.copiedBytesBuffer, notifyingBufferPool(onWritten))
	defer own.Free()

	all := make(mem.BufferSlice, 0, 2*len(m.uncopiedSlices)+1)
	m.forEachSegment(func(part []byte, from, to int) {
		if part == nil {
			all = append(all, own.Slice(from, to))
		} else {
			all = append(all, mem.SliceBuffer(part))
		}
	})
	return all
}

// copyLastByte moves the message's last byte to CopiedBytes, unless it is already there.
func (m *Message) copyLastByte() {
	if !m.HasUncopiedSlices() {
		return
	}

	if p := &m.uncopiedSlices[len(m.uncopiedSlices)-1]; p.offsetInCopiedBytes == len(m.CopiedBytes) {
		last := len(p.bytes) - 1
		m.CopiedBytes = append(m.CopiedBytes, p.bytes[last])
		p.bytes = p.bytes[:last]
	}
}

// notifyingBufferPool is a mem.BufferPool that calls its function when gRPC returns a message's
// buffer.
type notifyingBufferPool func()

// Get implements mem.BufferPool.
func (notifyingBufferPool) Get(length int) *[]byte { return bufferPool.Get(length) }

// Put implements mem.BufferPool.
func (onWritten notifyingBufferPool) Put(b *[]byte) {
	bufferPool.Put(b)
	onWritten()
}
