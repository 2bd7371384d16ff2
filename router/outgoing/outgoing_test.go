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
)

// buildResponse fills m with values of many sizes, and builds a message with a header before each
// value. It returns the message and its expected bytes.
func buildResponse(m *Memory, rnd *rand.Rand) (*Message, []byte) {
	keys := rnd.Perm(64)[:1+rnd.IntN(8)]
	var values [][]byte
	for _, k := range keys {
		value := m.Allocate(1+k*k*20, rnd.IntN(400_000)) // The size hint may be too large or too small.
		copy(value, bytes.Repeat([]byte{byte(k)}, len(value)))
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
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var m Memory
		packed, want := buildResponse(&m, rnd)
		if got := slices.Concat(packed.NetBuffers()...); !bytes.Equal(got, want) || packed.Len() != len(want) {
			t.Fatalf("NetBuffers() has %d bytes and Len() = %d, want exactly the %d input bytes",
				len(got), packed.Len(), len(want))
		}
		packed.Release()
		m.Release()
	}
}

func TestNetBuffersKeepLargeSlicesWhole(t *testing.T) {
	batch := make([]byte, copiedPartBytesMax+1)
	m := NewMessage([][]byte{batch, batch})
	defer m.Release()
	m.AppendBytes(batch)
	m.AppendBytes(batch)

	got := m.NetBuffers()
	if len(got) != 2 || len(got[0]) != len(batch) || len(got[1]) != len(batch) || &got[1][0] != &batch[0] {
		t.Errorf("NetBuffers() has %d buffers, want only the 2 appended slices", len(got))
	}
}

func TestGRPCBuffersNotifyAfterLastSlice(t *testing.T) {
	batch := bytes.Repeat([]byte{7}, copiedPartBytesMax+1)
	m := NewMessage([][]byte{batch})
	m.CopiedBytes = append(m.CopiedBytes, 1)
	m.AppendBytes(batch)

	isWritten := false
	buffers := m.GRPCBuffers(func() { isWritten = true })
	for i, b := range buffers {
		if isWritten {
			t.Fatalf("onWritten was called before buffer %d of %d was freed, want it last", i+1, len(buffers))
		}
		b.Free()
	}
	if !isWritten {
		t.Error("onWritten was not called after all buffers were freed")
	}
}

func TestMemoryNotReusedWhileGRPCReads(t *testing.T) {
	var all sync.WaitGroup
	for seed := range uint64(8) {
		all.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, 1))
			for range 200 {
				m := new(Memory)
				released := make(chan struct{})
				packed, want := buildResponse(m, rnd)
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
	for _, bytes := range []int{0, math.MaxInt} {
		var m Memory
		m.Allocate(1, bytes)
		if len(m.freeBufferSpace) > 2*preallocatedBytesMax {
			t.Errorf("Allocate(1, %d) preallocated %d bytes, want at most %d",
				bytes, len(m.freeBufferSpace), 2*preallocatedBytesMax)
		}
		m.Release()
	}
}

func TestMemoryBorrowsLittleMoreThanItUses(t *testing.T) {
	for _, c := range []struct{ count, bytes, want int }{
		{1024, 1050, 1<<20 + 32<<10},
		{64, 16<<10 + 30, 1<<20 + 32<<10},
		{4, 256<<10 + 30, 1<<20 + 512<<10},
		{3, 300 << 10, 1 << 20},
		{1, 3000, 4 << 10},
	} {
		var m Memory
		for i := range c.count {
			m.Allocate(c.bytes, (c.count-1-i)*c.bytes)
		}
		if got := m.BorrowedBytes(); got != c.want {
			t.Errorf("BorrowedBytes() = %d after %d values of %d bytes, want %d", got, c.count, c.bytes, c.want)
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

	m.Allocate(1<<10, 0)
	m.Allocate(1<<20, 0)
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
		buffer := m.Allocate(expectedBytes, 0)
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
