package kvtest

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// FatalErrorRecorder records the errors passed to OnFatal.
// FatalErrorRecorder records the calls of an OnFatal callback.
type FatalErrorRecorder struct {
	mu     sync.Mutex
	errs   []error
	Called chan struct{}
}

// NewFatalErrorRecorder returns a recorder without calls.
func NewFatalErrorRecorder() *FatalErrorRecorder {
	return &FatalErrorRecorder{Called: make(chan struct{})}
}

// OnFatal is the callback.
func (f *FatalErrorRecorder) OnFatal(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.errs = append(f.errs, err)
	if len(f.errs) == 1 {
		close(f.Called)
	}
}

// WantStoreFailed checks that OnFatal was called exactly once and that all operations on kv return
// ErrFailed.
func (f *FatalErrorRecorder) WantStoreFailed(t *testing.T, kv store.KV) {
	t.Helper()
	<-f.Called
	for range 2 {
		if err := kv.Commit(new(store.Batch), true); !errors.Is(err, store.ErrFailed) {
			t.Fatalf("Commit() on a failed store = %v, want ErrFailed", err)
		}
	}

	if _, err := kv.View(); !errors.Is(err, store.ErrFailed) {
		t.Fatalf("View() on a failed store = %v, want ErrFailed", err)
	}
	if err := kv.Close(); !errors.Is(err, store.ErrFailed) {
		t.Fatalf("Close() on a failed store = %v, want ErrFailed", err)
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.errs) != 1 {
		t.Fatalf("OnFatal was called %d times, want 1: %v", len(f.errs), f.errs)
	}
}

// Model is a map-based reference KV that holds the current and the synced contents.
type Model struct{ Current, Synced map[string]string }

// NewModel returns the model of an empty store.
func NewModel() *Model { return &Model{map[string]string{}, map[string]string{}} }

// Commit applies b.
func (m *Model) Commit(b *store.Batch, sync bool) {
	for _, op := range b.Ops() {
		switch op.Kind {
		case store.Set:
			m.Current[string(op.Key)] = string(op.Head) + string(op.Value)
		case store.Delete:
			delete(m.Current, string(op.Key))
		case store.DeleteRange:
			maps.DeleteFunc(m.Current, func(k, _ string) bool {
				return bytes.Compare([]byte(k), op.Key) >= 0 && bytes.Compare([]byte(k), op.Value) < 0
			})
		}
	}

	if sync {
		m.Synced = maps.Clone(m.Current)
	}
}

// Dump returns the contents in the form of DumpRange.
func (m *Model) Dump() []string {
	var kvs []string
	for _, k := range slices.Sorted(maps.Keys(m.Current)) {
		kvs = append(kvs, k+"="+m.Current[k])
	}
	return kvs
}
