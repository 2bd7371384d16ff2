package outgoing

import (
	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/transport/packing"
)

const (
	expectedBytesMax = 8 << 20
	// Stored batches are preceded by headers, so Expect adds 1/headerDivisor of the size plus
	// headerBytes.
	headerDivisor = 64
	headerBytes   = 1 << 10
)

// Memory holds the values read from the store for one response. The zero value is ready to use. It
// is not safe for concurrent use.
//
// No slice of it may be used after Release, because the next response overwrites it.
type Memory struct {
	buffers []*[]byte // from pool
	free    []byte    // the unused part of the last buffer
}

// pool holds buffers in power-of-two size classes.
var pool mem.BufferPool = packing.Buffers()

// Expect reserves space for values of about the given total size. The size is only a hint: it is
// capped, and values that do not fit are allocated separately, so a bogus size from a corrupt store
// is harmless.
func (m *Memory) Expect(bytes int) {
	if bytes <= 0 {
		return
	}
	bytes = min(bytes, expectedBytesMax)
	if bytes += bytes/headerDivisor + headerBytes; bytes <= len(m.free) {
		return
	}
	b := pool.Get(bytes)
	m.buffers = append(m.buffers, b)
	m.free = (*b)[:cap(*b)]
}

// View wraps v so that Get reads into m. The caller owns the returned values until Release.
func (m *Memory) View(v store.View) store.View { return view{v, m} }

// Release returns the buffers to the pool. It does nothing if m is nil.
func (m *Memory) Release() {
	if m == nil {
		return
	}
	for _, b := range m.buffers {
		pool.Put(b)
	}
	m.buffers, m.free = nil, nil
}

type view struct {
	store.View
	memory *Memory
}

// Get implements store.View.
func (v view) Get(key []byte) ([]byte, error) {
	free := v.memory.free
	value, err := store.AppendValue(v.View, free[:0:len(free)], key)
	if err != nil {
		return nil, err
	}
	if len(value) <= len(free) { // otherwise append allocated a new array
		v.memory.free = free[len(value):]
	}
	return value[:len(value):len(value)], nil
}
