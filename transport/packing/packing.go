package packing

import (
	"fmt"
	"math/bits"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the "proto" codec, which Codec wraps
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// bufferPool pools buffers for encoded messages, in power-of-two size classes. It does not zero
// them, because they are completely overwritten.
//
// gRPC's own pool has no size between 32 KiB and 1 MiB, and zeroes each buffer. For batches of 100
// KiB, that takes a third of a producer's CPU time.
type bufferPool [bufferSizeLog2Max + 1]sync.Pool

// bufferSizeLog2Max is the base-2 logarithm of the largest pooled buffer size (16 MiB).
const bufferSizeLog2Max = 24

var sharedBufferPool bufferPool

// BufferPool returns the process-wide buffer pool. Its buffers are not zeroed and may hold old
// data.
func BufferPool() mem.BufferPool { return &sharedBufferPool }

// DialOptions returns the options that make a client connection use BufferPool and Codec.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		experimental.WithBufferPool(&sharedBufferPool),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec())),
	}
}

// BufferCapacity returns the capacity of the buffer that BufferPool returns for the given length.
func BufferCapacity(length int) int {
	if n := sizeClassOf(length); n <= bufferSizeLog2Max {
		return 1 << n
	}
	return length
}

func sizeClassOf(length int) int { return bits.Len(uint(max(length, 1) - 1)) }

// Get implements mem.BufferPool.
func (b *bufferPool) Get(length int) *[]byte {
	n := sizeClassOf(length)
	if n > bufferSizeLog2Max {
		buf := make([]byte, length)
		return &buf
	}

	buf, ok := b[n].Get().(*[]byte)
	if !ok {
		buf = new([]byte)
		*buf = make([]byte, 1<<n)
	}

	*buf = (*buf)[:length]
	return buf
}

// Put implements mem.BufferPool.
func (b *bufferPool) Put(buf *[]byte) {
	if n := bits.Len(uint(cap(*buf))) - 1; n >= 0 && n <= bufferSizeLog2Max && cap(*buf) == 1<<n {
		b[n].Put(buf)
	}
}

// Codec returns gRPC's protobuf codec, changed to marshal into buffers from BufferPool.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2("proto")} }

type codec struct{ encoding.CodecV2 }

// Marshal implements encoding.CodecV2.
func (p codec) Marshal(v any) (mem.BufferSlice, error) {
	if packed, ok := v.(mem.BufferSlice); ok { // the caller has already encoded the message
		return packed, nil
	}

	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("packing: cannot encode %T: the type is not a protobuf message", v)
	}

	size := proto.Size(m)
	if mem.IsBelowBufferPoolingThreshold(size) {
		return p.CodecV2.Marshal(v)
	}

	buf := sharedBufferPool.Get(size)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*buf)[:0], m)
	if err == nil && len(b) != size {
		// Fail instead of sending the buffer. It comes from a pool and is not zeroed, so any
		// unwritten part would leak old data.
		err = fmt.Errorf("packing: %T was modified during encoding: expected %d bytes, wrote %d", v, size, len(b))
	}

	if err != nil {
		sharedBufferPool.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, &sharedBufferPool)}, nil
}
