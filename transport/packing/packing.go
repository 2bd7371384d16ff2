package packing

import (
	"fmt"
	"math/bits"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec that is wrapped
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// buffers are for packed messages, by the power of two that they fit into. gRPC's own have no size between 32 KiB and 1 MiB, and
// are cleared before each use: a third of a producer's work for batches of 100 KiB. Ours are written over from end to end.
type buffers [bufferBitsMax + 1]sync.Pool

// bufferBitsMax is that of the largest one which is kept.
const bufferBitsMax = 24

var packed buffers

// Buffers are those, for all messages: what is in one from before is not cleared.
func Buffers() mem.BufferPool { return &packed }

// DialOptions have a connection use both.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{experimental.WithBufferPool(&packed), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec()))}
}

// Get is part of mem.BufferPool.
func (b *buffers) Get(length int) *[]byte {
	n := bits.Len(uint(max(length, 1) - 1))
	if n > bufferBitsMax {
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

// Put is part of mem.BufferPool.
func (b *buffers) Put(buf *[]byte) {
	if n := bits.Len(uint(cap(*buf))) - 1; n >= 0 && n <= bufferBitsMax && cap(*buf) == 1<<n {
		b[n].Put(buf)
	}
}

// Codec is gRPC's protobuf codec with buffers that fit.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2("proto")} }

type codec struct{ encoding.CodecV2 }

// Marshal is part of encoding.CodecV2.
func (p codec) Marshal(v any) (mem.BufferSlice, error) {
	if packed, ok := v.(mem.BufferSlice); ok { // by who sends it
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
	buf := packed.Get(size)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*buf)[:0], m)
	if err == nil && len(b) != size { // what was in the buffer before would be sent
		err = fmt.Errorf("packing: %T was modified during encoding: expected %d bytes, wrote %d", v, size, len(b))
	}
	if err != nil {
		packed.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, &packed)}, nil
}
