package recent

import (
	"container/list"
	"sync"
)

const (
	// entryOverheadBytes is the memory that an entry uses besides its data.
	entryOverheadBytes = 256
	// entriesMin keeps a single entry from pushing out those of all other partitions.
	entriesMin = 8
)

// Budget limits the entries in the Records of all partitions of a node, by evicting the oldest. It is safe
// for concurrent use. A nil Budget has no room.
type Budget struct {
	bytesMax int

	mu      sync.Mutex
	bytes   int
	charges list.List // of *charge, oldest first
}

// charge is the memory of one entry.
type charge struct {
	owner   *Records
	bytes   int
	element *list.Element // guarded by the budget's lock; nil once the memory is given back
}

// NewBudget returns a Budget of bytesMax bytes.
func NewBudget(bytesMax int) *Budget { return &Budget{bytesMax: bytesMax} }

// Bytes returns the memory in use.
func (b *Budget) Bytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

func (b *Budget) accepts(dataBytes int) bool {
	return b != nil && dataBytes+entryOverheadBytes <= b.bytesMax/entriesMin
}

// exchange accounts for dropped and added entries, and evicts the excess. The caller must not hold the
// lock of any Records.
func (b *Budget) exchange(dropped, added []*charge) {
	if len(dropped) == 0 && len(added) == 0 {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	for _, c := range dropped {
		b.remove(c)
	}
	for _, c := range added {
		c.element = b.charges.PushBack(c)
		b.bytes += c.bytes
	}

	for b.bytes > b.bytesMax {
		oldest := b.charges.Front().Value.(*charge)
		b.remove(oldest)
		oldest.owner.evict(oldest)
	}
}

func (b *Budget) remove(c *charge) {
	if c.element != nil {
		b.charges.Remove(c.element)
		c.element = nil
		b.bytes -= c.bytes
	}
}
