package outgoing

import (
	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/transport/packing"
)

const (
	reservedBytesMax = 8 << 20
	// Expect reserves extra space for the headers of stored batches: the expected size divided by
	// headerOverheadDivisor, plus headerOverheadBytes.
	headerOverheadDivisor = 64
	headerOverheadBytes   = 1 << 10
)

// Memory holds the values read from the store for one response. The zero value is ready to use. It
// is not safe for concurrent use.
//
// No slice of it may be used after Release, because the next response overwrites it.
type Memory struct {
	buffers   []*[]byte // taken from bufferPool, and returned by Release
	freeSpace []byte    // the unused part of the last buffer
}

// bufferPool holds buffers in power-of-two size classes.
var bufferPool mem.BufferPool = packing.Buffers()

// Expect reserves space for values of about the given total size. The size is only a hint: it is
// capped, and values that do not fit are allocated separately, so a bogus size from a corrupt store
// is harmless.
func (m *Memory) Expect(bytes int) {
	if bytes <= 0 {
		return
	}
	bytes = min(bytes, reservedBytesMax)
	if bytes += bytes/headerOverheadDivisor + headerOverheadBytes; bytes <= len(m.freeSpace) {
		return
	}
	b := bufferPool.Get(bytes)
	m.buffers = append(m.buffers, b)
	m.freeSpace = (*b)[:cap(*b)]
}

// View wraps v so that Get reads into m. The caller owns the returned values until Release.
func (m *Memory) View(v store.View) store.View { return pooledView{v, m} }

// Release returns the buffers to the pool. It does nothing if m is nil.
func (m *Memory) Release() {
	if m == nil {
		return
	}
	for _, b := range m.buffers {
		bufferPool.Put(b)
	}
	m.buffers, m.freeSpace = nil, nil
}

type pooledView struct {
	store.View
	memory *Memory
}

// Get implements store.View.
func (v pooledView) Get(key []byte) ([]byte, error) {
	free := v.memory.freeSpace
	value, err := store.AppendValue(v.View, free[:0:len(free)], key)
	if err != nil {
		return nil, err
	}
	if len(value) <= len(free) { // the value fit into the buffer, so mark that space as used
		v.memory.freeSpace = free[len(value):]
	}
	return value[:len(value):len(value)], nil
}
