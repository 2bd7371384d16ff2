package store

// MemIndex is a MemKV as the Index of a JournaledKV.
type MemIndex struct{ *MemKV }

var _ Index = MemIndex{}

// Apply is part of Index.
func (i MemIndex) Apply(b *Batch) error { return i.Commit(b, false) }

// Flush is part of Index.
func (i MemIndex) Flush() error { return i.Commit(new(Batch), true) }
