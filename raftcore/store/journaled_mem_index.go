package store

// MemIndex adapts a MemKV for use as the JournalIndex of a JournaledKV.
type MemIndex struct{ *MemKV }

var _ JournalIndex = MemIndex{}

// Apply implements JournalIndex.
func (i MemIndex) Apply(b *Batch) error { return i.Commit(b, false) }

// Flush implements JournalIndex.
func (i MemIndex) Flush() error { return i.Commit(new(Batch), true) }
