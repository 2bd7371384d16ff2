package outgoing

import (
	"slices"

	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/transport/packing"
)

const (
	preallocatedBytesMax = 8 << 20
	// Expect allocates extra space for batch headers, on top of the expected size:
	//
	//	extra = expected/headerOverheadDivisor + headerOverheadBytes
	headerOverheadDivisor = 64
	headerOverheadBytes   = 1 << 10
	// These constants define when a Memory counts as mostly unused (see ReleaseIfMostlyUnused):
	//
	//	capacity > overallocationFactorMax*usedBytes + unusedBytesAllowance
	//
	// The buffer pool rounds sizes up to a power of two. That rounding alone never exceeds this
	// limit.
	overallocationFactorMax = 3
	unusedBytesAllowance    = 8 << 10
)

// Memory holds the values that one response has read from the node's key-value store, in pooled
// buffers. The zero value is ready to use. It is not safe for concurrent use.
//
// The values must not be used after Release, because the next response overwrites them.
type Memory struct {
	borrowedBuffers []*[]byte // taken from bufferPool, and returned by Release
	freeBufferSpace []byte    // the unused part of the last buffer
}

// bufferPool holds buffers in power-of-two size classes.
var bufferPool mem.BufferPool = packing.BufferPool()

// Expect preallocates a buffer for values that the caller is about to read from the key-value
// store. bytes is an estimate of their total size. Expect caps the estimate, so a huge size that
// comes from corrupt data is harmless. Values that do not fit in the buffer are allocated
// separately.
func (m *Memory) Expect(bytes int) {
	if bytes <= 0 {
		return
	}

	bytes = min(bytes, preallocatedBytesMax)
	bytes += bytes/headerOverheadDivisor + headerOverheadBytes
	if bytes <= len(m.freeBufferSpace) {
		return
	}

	b := bufferPool.Get(bytes)
	m.borrowedBuffers = append(m.borrowedBuffers, b)
	m.freeBufferSpace = (*b)[:cap(*b)]
}

// View wraps v so that Get stores the values in m's buffers. The caller may use and modify those
// values until it calls m.Release.
func (m *Memory) View(v store.View) store.View { return pooledView{v, m} }

// Release returns the buffers to the pool. It does nothing if m is nil.
func (m *Memory) Release() {
	if m == nil {
		return
	}
	for _, b := range m.borrowedBuffers {
		bufferPool.Put(b)
	}
	m.borrowedBuffers = nil
	m.freeBufferSpace = nil
}

// BorrowedBytes returns the capacity of m's buffers, or 0 if m is nil.
func (m *Memory) BorrowedBytes() (n int) {
	if m == nil {
		return 0
	}
	for _, b := range m.borrowedBuffers {
		n += cap(*b)
	}
	return n
}

// ReleaseIfMostlyUnused frees m early if most of its memory is wasted. values must list everything
// in m that the caller still needs. If they fill only a small part of m, each element of values is
// replaced with a copy, and m is released.
func (m *Memory) ReleaseIfMostlyUnused(values [][]byte) {
	usedBytes := 0
	for _, v := range values {
		usedBytes += len(v)
	}

	if m.BorrowedBytes() <= overallocationFactorMax*usedBytes+unusedBytesAllowance {
		return
	}

	for i, v := range values {
		values[i] = slices.Clone(v)
	}
	m.Release()
}

type pooledView struct {
	store.View
	memory *Memory
}

// Get implements store.View.
func (v pooledView) Get(key []byte) ([]byte, error) {
	free := v.memory.freeBufferSpace
	value, err := store.AppendValue(v.View, free[:0:len(free)], key)
	if err != nil {
		return nil, err
	}
	if len(value) <= len(free) { // the value fit into the buffer, so mark that space as used
		v.memory.freeBufferSpace = free[len(value):]
	}
	return value[:len(value):len(value)], nil
}
