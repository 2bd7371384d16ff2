package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// recordingIndex records the keys of each commit, or returns injectedErr if it is set.
type recordingIndex struct {
	MemIndex
	commits     [][]string
	injectedErr error
}

func (w *recordingIndex) Apply(b *store.Batch) error {
	if w.injectedErr != nil {
		return w.injectedErr
	}

	var keys []string
	for _, op := range b.Ops() {
		keys = append(keys, string(op.Key))
	}

	w.commits = append(w.commits, keys)
	return w.MemIndex.Apply(b)
}

func newTestIndexBuffer() (*indexWriter, *recordingIndex) {
	index := &recordingIndex{MemIndex: MemIndex{MemKV: store.NewMem()}}
	return &indexWriter{buffer: indexBuffer{index: index}}, index
}

func batchWithSet(key, value string) *store.Batch {
	b := new(store.Batch)
	b.Set([]byte(key), []byte(value))
	return b
}

func TestIndexBufferSortsAndDeduplicates(t *testing.T) {
	g, index := newTestIndexBuffer()
	for i, key := range []string{"c", "a", "c", "b", "a"} {
		must(t, g.bufferCommit(batchWithSet(key, fmt.Sprint(i))))
	}

	v, err := g.View()
	must(t, err)
	storetest.WantDump(t, storetest.DumpRange(t, v, "a", "z", false), "a=4", "b=3", "c=2")
	must(t, v.Close())
	if got := fmt.Sprint(index.commits); got != "[[a b c]]" {
		t.Fatalf("the index received the commits %s, want [[a b c]]", got)
	}
}

// The keys collide in latestOp, change their kind and size, and recur after the buffer was emptied.
func TestIndexBufferMatchesDirectWrites(t *testing.T) {
	g, _ := newTestIndexBuffer()
	direct := store.NewMem()
	rnd := rand.New(rand.NewPCG(1, 0))
	for range 20 {
		for range rnd.IntN(3000) {
			b, key := new(store.Batch), fmt.Append(nil, "k", rnd.IntN(500))
			if value := fmt.Append(nil, 100+rnd.IntN(900))[:rnd.IntN(4)]; rnd.IntN(4) > 0 {
				cut := rnd.IntN(len(value) + 1)
				addOp(b, store.Op{Kind: store.Set, Key: key, Head: value[:cut:cut], Value: value[cut:]})
			} else {
				b.Delete(key)
			}
			must(t, errors.Join(g.bufferCommit(b), direct.Commit(b, false)))
		}

		got, err := g.View()
		must(t, err)
		want, err := direct.View()
		must(t, err)
		storetest.WantDump(t, storetest.DumpRange(t, got, "a", "z", false),
			storetest.DumpRange(t, want, "a", "z", false)...)
		must(t, errors.Join(got.Close(), want.Close()))
	}
}

func TestIndexBufferSizeIsBounded(t *testing.T) {
	g, index := newTestIndexBuffer()
	for i := range 3 * indexBufferBytesMax / 100 {
		must(t, g.bufferCommit(batchWithSet(fmt.Sprintf("%0100d", i), "")))
		if len(g.buffer.keyValueBytes) > indexBufferBytesMax {
			t.Fatalf("the index buffer holds %d bytes, want at most %d",
				len(g.buffer.keyValueBytes), indexBufferBytesMax)
		}
	}

	if len(index.commits) != 2 {
		t.Fatalf("the index received %d commits, want 2", len(index.commits))
	}
}

func TestIndexBufferFailureIsPermanent(t *testing.T) {
	g, index := newTestIndexBuffer()
	must(t, g.bufferCommit(batchWithSet("a", "1")))
	broken := errors.New("broken")
	index.injectedErr = broken

	_, first := g.View()
	index.injectedErr = nil
	_, second := g.View()
	for i, err := range []error{first, second, g.bufferCommit(batchWithSet("b", "2")), g.Flush()} {
		if !errors.Is(err, broken) {
			t.Errorf("call %d of [View View bufferCommit Flush] after an index failure = %v, want the injected error",
				i, err)
		}
	}
}
