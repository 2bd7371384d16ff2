package store

import "slices"

// Grow reserves capacity for the given number of additional operations.
//
// Deprecated: Use [BatchIn].
func (b *Batch) Grow(ops int) { b.ops = slices.Grow(b.ops, ops) }
