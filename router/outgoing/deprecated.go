package outgoing

import "github.com/multiraftd/multiraftd/raftcore/store"

// Expect does nothing.
//
// Deprecated: [Memory.Allocate] takes the expected size.
func (m *Memory) Expect(bytes int) {}

// View wraps v so that Get stores the values in m's buffers. The caller may use and modify those values until it
// calls m.Release.
//
// Deprecated: Pass m to [store.NewEntryReader].
func (m *Memory) View(v store.View) store.View { return pooledView{v, m} }

type pooledView struct {
	store.View
	memory *Memory
}

// Get implements store.View.
func (v pooledView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err != nil || len(value) == 0 {
		return value, err
	}
	return append(v.memory.Allocate(len(value), 0)[:0], value...), nil
}
