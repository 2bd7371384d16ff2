package outgoing

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// newFilledStore returns a key-value store with values of many sizes. Each value consists of its
// one-byte key, repeated.
func newFilledStore(t *testing.T) store.View {
	t.Helper()
	kv := store.NewMem()
	b := new(store.Batch)
	for i := range 64 {
		b.Set([]byte{byte(i)}, bytes.Repeat([]byte{byte(i)}, 1+i*i*20))
	}

	if err := kv.Commit(b, false); err != nil {
		t.Fatal(err)
	}

	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = v.Close() })
	return v
}

// buildResponse reads random values from the store into m, and builds a message with a header
// before each value. It returns the message and its expected bytes.
func buildResponse(t *testing.T, v store.View, m *Memory, rnd *rand.Rand) (*Message, []byte) {
	keys := rnd.Perm(64)[:1+rnd.IntN(8)]
	m.Expect(rnd.IntN(400_000)) // The size hint may be too large or too small.
	view := m.View(v)
	var values [][]byte

	for _, k := range keys {
		value, err := view.Get([]byte{byte(k)})
		if err != nil {
			t.Error(err)
		}
		values = append(values, value)
	}

	packed := NewMessage(values)
	want := []byte(nil)
	for i, k := range keys {
		head := fmt.Sprint(k)
		packed.CopiedBytes = append(packed.CopiedBytes, head...)
		packed.AppendBytes(values[i])
		want = append(append(want, head...), bytes.Repeat([]byte{byte(k)}, 1+k*k*20)...)
	}

	return packed, want
}

func TestMessageBuffersMatchInput(t *testing.T) {
	v := newFilledStore(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var m Memory
		packed, want := buildResponse(t, v, &m, rnd)
		if got := slices.Concat(packed.NetBuffers()...); !bytes.Equal(got, want) || packed.Len() != len(want) {
			t.Fatalf("NetBuffers() has %d bytes and Len() = %d, want exactly the %d input bytes",
				len(got), packed.Len(), len(want))
		}
		packed.Release()
		m.Release()
	}
}

func TestMemoryNotReusedWhileGRPCReads(t *testing.T) {
	v := newFilledStore(t)
	var all sync.WaitGroup
	for seed := range uint64(8) {
		all.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, 1))
			for range 200 {
				m := new(Memory)
				released := make(chan struct{})
				packed, want := buildResponse(t, v, m, rnd)
				s := packed.GRPCBuffers(func() {
					m.Release()
					close(released)
				})
				s.Ref() // Simulate the reference that gRPC keeps after the send call returns.
				s.Free()
				readLikeGRPC(t, s, want, rnd)
				<-released
			}
		})
	}
	all.Wait()
}

// readLikeGRPC reads a message in pieces, as gRPC does, and sometimes stops early.
func readLikeGRPC(t *testing.T, s mem.BufferSlice, want []byte, rnd *rand.Rand) {
	r := s.Reader()
	s.Free()
	for r.Remaining() > 0 && rnd.IntN(50) > 0 {
		n := min(r.Remaining(), 1+rnd.IntN(16<<10))
		pieces, err := r.Peek(n, nil)
		if got := slices.Concat(pieces...); err != nil || !bytes.Equal(got, want[:n]) {
			t.Errorf("Peek(%d) returned wrong bytes or failed (error %v), want the next bytes of the message", n, err)
		}
		if _, err := r.Discard(n); err != nil {
			t.Error(err)
		}
		want = want[n:]
	}
	_ = r.Close() // Close never fails.
}

func TestPreallocateCapsHugeSizeHint(t *testing.T) {
	for _, bytes := range []int{math.MinInt, 0, math.MaxInt} {
		var m Memory
		m.Expect(bytes)
		if len(m.freeBufferSpace) > 2*preallocatedBytesMax {
			t.Errorf("Expect(%d) preallocated %d bytes, want at most %d",
				bytes, len(m.freeBufferSpace), 2*preallocatedBytesMax)
		}
		m.Release()
	}
}

// Release must return each buffer to the pool once, even if called repeatedly, and must accept a
// nil or empty Memory.
func TestReleaseReturnsBuffersOnce(t *testing.T) {
	counting := &countingPool{BufferPool: bufferPool}
	shared := bufferPool
	bufferPool = counting
	t.Cleanup(func() { bufferPool = shared })
	(*Memory)(nil).Release()
	var m Memory
	m.Release()
	if counting.putCount != 0 {
		t.Errorf("a nil and an empty Memory returned %d buffers, want 0", counting.putCount)
	}

	m.Expect(1 << 10)
	m.Expect(1 << 20)
	m.Release()
	m.Release()
	if counting.putCount != 2 || m.freeBufferSpace != nil {
		t.Errorf("two Release() calls returned %d buffers and kept %d bytes, want 2 and 0",
			counting.putCount, len(m.freeBufferSpace))
	}
}

type countingPool struct {
	mem.BufferPool
	putCount int
}

func (p *countingPool) Put(b *[]byte) {
	p.putCount++
	p.BufferPool.Put(b)
}

func TestMemoryReleasedIfMostlyUnused(t *testing.T) {
	const expectedBytes = 1 << 20
	for _, usedBytes := range []int{100, expectedBytes} {
		var m Memory
		m.Expect(expectedBytes)
		buffer := m.freeBufferSpace
		copy(buffer, "batch")

		values := [][]byte{buffer[:usedBytes]}
		m.ReleaseIfMostlyUnused(values)
		released := len(m.borrowedBuffers) == 0
		copied := &values[0][0] != &buffer[0]
		want := usedBytes < expectedBytes
		if released != want || copied != want || len(values[0]) != usedBytes || string(values[0][:5]) != "batch" {
			t.Errorf("ReleaseIfMostlyUnused(%d bytes used): released %v, copied %v, value %.5q, "+
				"want both %v and the value \"batch\" intact", usedBytes, released, copied, values[0], want)
		}
		m.Release()
	}
}
