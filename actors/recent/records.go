package recent

import (
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Machine is the part of a partition's state machine that fills Records.
type Machine interface {
	KeepEntry(r *partition.Recent, at raftcore.Position, data []byte)
	Publish(r *partition.Recent) (added int)
}

// Records is a partition.Recent that one goroutine changes while others read it. The zero value serves
// no read.
type Records struct {
	budget *Budget // used only by the goroutine that changes the records

	mu      sync.Mutex
	recent  partition.Recent
	charges []*charge // one for each entry of recent
}

// Reset makes r serve no read until the next call of Publish. It keeps entries within the given budget
// from then on, or none if that is nil.
func (r *Records) Reset(budget *Budget) {
	r.change(func() int {
		r.recent = partition.Recent{}
		return 0
	})
	r.budget = budget
}

// Keep lets the next call of Publish add the entry that m has just applied, unless it is too large.
func (r *Records) Keep(m Machine, at raftcore.Position, data []byte) {
	if r.budget.accepts(len(data)) {
		r.mu.Lock()
		defer r.mu.Unlock()
		m.KeepEntry(&r.recent, at, data)
	}
}

// Publish makes the current state of m readable, and reports whether r has gained entries.
func (r *Records) Publish(m Machine) bool {
	return r.change(func() int { return m.Publish(&r.recent) }) > 0
}

// DropBefore frees the entries that have only records before the given offset.
func (r *Records) DropBefore(end raftcore.Offset) {
	r.change(func() int {
		r.recent.DropBefore(end)
		return 0
	})
}

// change runs f, which may drop the oldest entries and returns how many it has added, and updates the budget.
func (r *Records) change(f func() (added int)) int {
	r.mu.Lock()
	count := f()
	kept := r.recent.Len() - count
	dropped := r.takeOldestCharges(len(r.charges) - kept)

	added := make([]*charge, count)
	for i := range added {
		added[i] = &charge{owner: r, bytes: r.recent.EntryBytes(kept+i) + entryOverheadBytes}
	}
	r.charges = append(r.charges, added...)
	r.mu.Unlock()

	r.budget.exchange(dropped, added)
	return count
}

func (r *Records) takeOldestCharges(n int) []*charge {
	taken := slices.Clone(r.charges[:n])
	clear(r.charges[:n])
	if r.charges = r.charges[n:]; len(r.charges) == 0 {
		r.charges = nil
	}
	return taken
}

// evict drops the entry of c, unless r has just dropped it.
func (r *Records) evict(c *charge) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.charges) > 0 && r.charges[0] == c {
		r.charges[0], r.charges = nil, r.charges[1:]
		r.recent.DropOldest(1)
	}
}

// Bounds implements partition.Recent.Bounds.
func (r *Records) Bounds() (logStart, lastStable, highWatermark raftcore.Offset, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recent.Bounds()
}

// CanRead reports whether r can currently serve a read from the given offset.
func (r *Records) CanRead(from raftcore.Offset, isReadCommitted bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recent.CanRead(from, isReadCommitted)
}

// Read returns batches that nobody may modify. ok is false if the caller must read the store.
func (r *Records) Read(from raftcore.Offset, opts *partition.ReadOptions) (c partition.Chunk, ok bool, err error) {
	var read partition.RecentRead
	r.mu.Lock()
	ok = r.recent.BeginRead(&read, from, opts)
	r.mu.Unlock()

	if ok {
		c, err = read.Finish()
	}
	return c, ok, err
}
