package tlsbatch

import "sync"

const (
	// recordBytes is the most plaintext that a TLS record can hold.
	recordBytes = 16 << 10
	// flushBytes is how much is collected for one system call. It is small enough to remain in the
	// CPU's cache until the kernel copies it.
	flushBytes = 256 << 10
	// overheadBytes covers the headers and authentication tags of the records in flushBytes.
	overheadBytes = 8 << 10
	bufferBytes   = flushBytes + overheadBytes
)

// buffer holds the encrypted records of one call of WriteBuffers.
type buffer [bufferBytes]byte

var (
	bufferPool = sync.Pool{New: func() any { return new(buffer) }}
	// recordPool holds the plaintext of one record, which is as much as crypto/tls needs for a write.
	recordPool = sync.Pool{New: func() any { return new([recordBytes]byte) }}
)

// Budget limits the memory that a set of connections uses to collect records. A write keeps its
// buffer for as long as the client does not read. A write that gets no buffer does not wait for one:
// it makes a system call for each record.
type Budget struct{ slots chan struct{} }

// NewBudget returns a Budget for buffers of at most the given total size.
func NewBudget(bytes int) *Budget { return &Budget{make(chan struct{}, bytes/bufferBytes)} }

// take returns nil if the budget is exhausted.
func (b *Budget) take() *buffer {
	select {
	case b.slots <- struct{}{}:
		return bufferPool.Get().(*buffer)
	default:
		return nil
	}
}

func (b *Budget) give(buf *buffer) {
	bufferPool.Put(buf)
	<-b.slots
}
