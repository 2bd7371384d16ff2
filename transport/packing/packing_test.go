package packing

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func TestBufferPoolSizeClasses(t *testing.T) {
	for _, c := range []struct{ length, capacity int }{
		{0, 1},
		{1, 1},
		{4096, 4096},
		{4097, 8192},
		{1 << bufferSizeLog2Max, 1 << bufferSizeLog2Max},
		{1<<bufferSizeLog2Max + 1, 0},
	} {
		b := sharedBufferPool.Get(c.length)
		if len(*b) != c.length || c.capacity != 0 && cap(*b) != c.capacity {
			t.Errorf("Get(%d) returned length %d and capacity %d, want %d and %d (0 means any capacity)",
				c.length, len(*b), cap(*b), c.length, c.capacity)
		}
		if got := BufferCapacity(c.length); got != cap(*b) {
			t.Errorf("BufferCapacity(%d) = %d, want %d", c.length, got, cap(*b))
		}
		sharedBufferPool.Put(b)
	}

	foreign := make([]byte, 3000)
	// The pool must discard this 3000-byte buffer, because its capacity is not a power of two.
	// Otherwise Get(4096) below could return it, although it is too small.
	sharedBufferPool.Put(&foreign)
	if b := sharedBufferPool.Get(4096); len(*b) != 4096 {
		t.Errorf("Get(4096) after Put of a 3000-byte buffer returned %d bytes, want 4096", len(*b))
	}
}

func TestCodecMarshalsIntoReusedBuffers(t *testing.T) {
	for _, size := range []int{10, 5000, 100_000, 100} {
		m := &raftv1.AppendEntriesRequest{Entries: []*raftv1.LogEntry{{Data: bytes.Repeat([]byte{byte(size)}, size)}}}
		want, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}

		got, err := Codec().Marshal(m)
		if err != nil || !bytes.Equal(got.Materialize(), want) {
			t.Errorf("Marshal(%d-byte entry) failed or differs from proto.Marshal: error %v", size, err)
		}
		got.Free()
	}

	if _, err := Codec().Marshal(17); err == nil {
		t.Error("Marshal(17) succeeded, want an error")
	}
	var _ mem.BufferPool = &sharedBufferPool
}
