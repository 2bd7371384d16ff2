package partition

import (
	"container/list"
	"sync"
)

const (
	// recentEntryOverheadBytes is the memory that a recent entry uses besides its data.
	recentEntryOverheadBytes = 256
	// recentEntriesMin keeps a single entry from pushing out those of all other partitions.
	recentEntriesMin = 8
)

// RecentBudget limits the entries in the Recents of all partitions of a node, by evicting the oldest.
// It is safe for concurrent use. A nil budget has no room.
type RecentBudget struct {
	bytesMax int

	mu      sync.Mutex
	bytes   int
	entries list.List // of *recentEntry, oldest first
}

// NewRecentBudget returns a budget of bytesMax bytes.
func NewRecentBudget(bytesMax int) *RecentBudget { return &RecentBudget{bytesMax: bytesMax} }

// Bytes returns the memory in use.
func (b *RecentBudget) Bytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

func memoryOfRecentEntry(data []byte) int { return len(data) + recentEntryOverheadBytes }

func (b *RecentBudget) accepts(data []byte) bool {
	return b != nil && memoryOfRecentEntry(data) <= b.bytesMax/recentEntriesMin
}

// exchange accounts for the entries that a Recent has dropped and added, and evicts the excess. The
// caller must not hold the lock of any Recent.
func (b *RecentBudget) exchange(dropped, added []*recentEntry) {
	if len(dropped) == 0 && len(added) == 0 {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	for _, e := range dropped {
		b.remove(e)
	}
	for _, e := range added {
		e.inBudget = b.entries.PushBack(e)
		b.bytes += memoryOfRecentEntry(e.data)
	}

	for b.bytes > b.bytesMax {
		oldest := b.entries.Front().Value.(*recentEntry)
		b.remove(oldest)

		r := oldest.owner
		r.mu.Lock()
		if len(r.entries) > 0 && r.entries[0] == oldest { // unless r has just dropped it
			r.entries[0], r.entries = nil, r.entries[1:]
		}
		r.mu.Unlock()
	}
}

func (b *RecentBudget) remove(e *recentEntry) {
	if e.inBudget != nil {
		b.entries.Remove(e.inBudget)
		e.inBudget = nil
		b.bytes -= memoryOfRecentEntry(e.data)
	}
}
