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

// filled is a store with values of many sizes, each of one byte that is its key.
func filled(t *testing.T) store.View {
	t.Helper()
	kv, b := store.NewMem(), new(store.Batch)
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

// answer reads some values into lent memory, and packs them with something in between. It returns what that must look like.
func answer(t *testing.T, v store.View, m *Memory, rnd *rand.Rand) (*Message, []byte) {
	keys := rnd.Perm(64)[:1+rnd.IntN(8)]
	m.Expect(rnd.IntN(400_000)) // too much or too little
	view := m.View(v)
	var values [][]byte
	for _, k := range keys {
		value, err := view.Get([]byte{byte(k)})
		if err != nil {
			t.Error(err)
		}
		values = append(values, value)
	}
	packed, want := NewMessage(values), []byte(nil)
	for i, k := range keys {
		head := fmt.Sprint(k)
		packed.Own = append(packed.Own, head...)
		packed.Add(values[i])
		want = append(append(want, head...), bytes.Repeat([]byte{byte(k)}, 1+k*k*20)...)
	}
	return packed, want
}

func TestAMessageIsWhatWasPutTogether(t *testing.T) {
	v, rnd := filled(t), rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var m Memory
		packed, want := answer(t, v, &m, rnd)
		if got := slices.Concat(packed.Buffers()...); !bytes.Equal(got, want) || packed.Len() != len(want) {
			t.Fatalf("%d bytes, want %d", len(got), len(want))
		}
		packed.Release()
		m.Release()
	}
}

func TestMemoryIsNotUsedAgainWhileSomebodyReadsIt(t *testing.T) {
	v := filled(t)
	var all sync.WaitGroup
	for seed := range uint64(8) {
		all.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, 1))
			for range 200 {
				m, released := new(Memory), make(chan struct{})
				packed, want := answer(t, v, m, rnd)
				s := packed.Slice(func() {
					m.Release()
					close(released)
				})
				s.Ref() // gRPC's, behind the call that sends
				s.Free()
				read(t, s, want, rnd)
				<-released
			}
		})
	}
	all.Wait()
}

// read takes a message as gRPC does, in pieces, and may break off.
func read(t *testing.T, s mem.BufferSlice, want []byte, rnd *rand.Rand) {
	r := s.Reader()
	s.Free()
	for r.Remaining() > 0 && rnd.IntN(50) > 0 {
		n := min(r.Remaining(), 1+rnd.IntN(16<<10))
		pieces, err := r.Peek(n, nil)
		if got := slices.Concat(pieces...); err != nil || !bytes.Equal(got, want[:n]) {
			t.Errorf("%d bytes are others, %v", n, err)
		}
		if _, err := r.Discard(n); err != nil {
			t.Error(err)
		}
		want = want[n:]
	}
	_ = r.Close() // never fails
}

func TestAnExpectationThatCannotBeTakesNoMemoryForIt(t *testing.T) {
	for _, bytes := range []int{math.MinInt, 0, math.MaxInt} {
		var m Memory
		if m.Expect(bytes); len(m.free) > 2*expectedBytesMax {
			t.Errorf("%d bytes are expected, and there is room for %d", bytes, len(m.free))
		}
		m.Release()
	}
}

// Release must return each buffer to the pool once, however often it is called and on whatever Memory.
func TestReleaseReturnsBuffersOnce(t *testing.T) {
	counting, shared := &countingPool{BufferPool: pool}, pool
	pool = counting
	t.Cleanup(func() { pool = shared })
	(*Memory)(nil).Release()
	var m Memory
	if m.Release(); counting.puts != 0 {
		t.Errorf("a nil and an empty Memory returned %d buffers, want 0", counting.puts)
	}
	m.Expect(1 << 10)
	m.Expect(1 << 20)
	m.Release()
	if m.Release(); counting.puts != 2 || m.free != nil {
		t.Errorf("returned %d buffers and kept %d bytes, want 2 and 0", counting.puts, len(m.free))
	}
}

type countingPool struct {
	mem.BufferPool
	puts int
}

func (p *countingPool) Put(b *[]byte) {
	p.puts++
	p.BufferPool.Put(b)
}
