package engine

import "github.com/multiraftd/multiraftd/raftcore/store"

// MemIndex adapts a MemKV for use as the JournalIndex of a JournaledKV.
type MemIndex struct{ *store.MemKV }

var _ JournalIndex = MemIndex{}

// Apply implements JournalIndex.
func (i MemIndex) Apply(b *store.Batch) error { return i.Commit(b, false) }

// Flush implements JournalIndex.
func (i MemIndex) Flush() error { return i.Commit(new(store.Batch), true) }
