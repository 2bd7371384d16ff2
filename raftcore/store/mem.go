package store

import (
	"bytes"
	"sync"

	"github.com/RaduBerinde/btreemap"
)

// btreeDegree is the degree of MemKV's copy-on-write B-tree. Larger tree nodes make views more
// expensive, because the first commit after a view copies every tree node that it modifies.
const btreeDegree = 16

type memTree = btreemap.BTreeMap[[]byte, []byte]

// MemKV is an in-memory KV that can lose unsynced commits as a disk does; see Crash. It is
// deterministic and starts no goroutine, so that a simulation can be repeated. Any goroutine may
// take a View.
//
// Views are copy-on-write clones of the tree. Views taken between the same two commits share a
// clone.
type MemKV struct {
	counters *Counters

	mu                sync.Mutex
	closed            bool
	tree              *memTree
	treeSharedByViews *memTree // clone of tree that new views share; each commit resets it to nil
	syncedTree        *memTree // tree as of the last synced commit
	unsyncedCommits   [][]Op   // commits since the last synced one
	bytes             int64    // size of the keys and values in tree
	syncedBytes       int64    // the same for syncedTree
}

var _ KV = (*MemKV)(nil)

// NewMem returns an empty store.
func NewMem() *MemKV {
	tree := btreemap.New[[]byte, []byte](btreeDegree, bytes.Compare)
	return &MemKV{tree: tree, syncedTree: tree.Clone(), counters: new(Counters)}
}

// Counters returns the store's metrics.
func (k *MemKV) Counters() *Counters { return k.counters }

// Bytes returns the total size of the stored keys and values.
func (k *MemKV) Bytes() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.bytes
}

// View implements KV.
func (k *MemKV) View() (View, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.closed {
		return nil, ErrClosed
	}

	k.counters.ViewsOpened.Add(1)
	if k.treeSharedByViews == nil {
		k.treeSharedByViews = k.tree.Clone()
	}
	return &memView{k.treeSharedByViews}, nil
}

// SyncedView returns a view of the data that would survive any crash: the commits up to the last
// synced one.
func (k *MemKV) SyncedView() View {
	k.mu.Lock()
	defer k.mu.Unlock()
	return &memView{k.syncedTree}
}

// Commit implements KV.
func (k *MemKV) Commit(b *Batch, sync bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.closed {
		k.counters.RecordCommit(b, sync, ErrClosed)
		return ErrClosed
	}

	ops := copyOps(b.Ops())
	k.bytes += applyOps(k.tree, ops)
	k.treeSharedByViews = nil
	k.unsyncedCommits = append(k.unsyncedCommits, ops)

	if sync {
		k.syncedTree = k.tree.Clone()
		k.unsyncedCommits = nil
		k.syncedBytes = k.bytes
	}

	k.counters.RecordCommit(b, sync, nil)
	return nil
}

// Close implements KV. Existing views stay readable.
func (k *MemKV) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	return nil
}

// Crash simulates a power loss: it closes k and returns a new store with the surviving data. The
// keep callback receives the number of unsynced commits and returns how many of them survive,
// oldest first. If keep is nil, none survive.
func (k *MemKV) Crash(keep func(n int) int) *MemKV {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.closed = true
	n := 0
	if keep != nil {
		n = min(max(keep(len(k.unsyncedCommits)), 0), len(k.unsyncedCommits))
	}

	tree := k.syncedTree.Clone()
	size := k.syncedBytes
	for _, ops := range k.unsyncedCommits[:n] {
		size += applyOps(tree, ops)
	}
	return &MemKV{tree: tree, syncedTree: tree.Clone(), bytes: size, syncedBytes: size, counters: new(Counters)}
}

// copyOps makes a deep copy of ops, because the caller may reuse a Batch's slices after the commit.
func copyOps(ops []Op) []Op {
	copied := make([]Op, len(ops))
	for i, op := range ops {
		buf := make([]byte, 0, len(op.Key)+len(op.Head)+len(op.Value))
		buf = append(append(append(buf, op.Key...), op.Head...), op.Value...)
		n := len(op.Key)
		copied[i] = Op{Kind: op.Kind, Key: buf[:n:n], Value: buf[n:]}
	}
	return copied
}

// applyOps applies ops to tree, and returns the change in the size of its keys and values.
func applyOps(tree *memTree, ops []Op) (growth int64) {
	for _, op := range ops {
		switch op.Kind {
		case Set:
			oldKey, oldValue, _ := tree.ReplaceOrInsert(op.Key, op.Value)
			growth += int64(len(op.Key) + len(op.Value) - len(oldKey) - len(oldValue))
		case Delete:
			growth -= deleteKey(tree, op.Key)
		case DeleteRange:
			growth -= deleteRange(tree, op.Key, op.Value)
		}
	}
	return growth
}

func deleteKey(tree *memTree, key []byte) (freedBytes int64) {
	oldKey, oldValue, _ := tree.Delete(key)
	return int64(len(oldKey) + len(oldValue))
}

func deleteRange(tree *memTree, lo, hi []byte) (freedBytes int64) {
	var keys [][]byte
	for key := range tree.Ascend(btreemap.GE(lo), btreemap.LT(hi)) {
		keys = append(keys, key)
	}
	for _, key := range keys {
		freedBytes += deleteKey(tree, key)
	}
	return freedBytes
}

type memView struct{ tree *memTree }

func (v *memView) Get(key []byte) ([]byte, error) {
	if v.tree == nil {
		return nil, ErrClosed
	}
	_, value, ok := v.tree.Get(key)
	if !ok {
		return nil, ErrNotFound
	}
	return append([]byte{}, value...), nil
}

func (v *memView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	if v.tree == nil {
		return ErrClosed
	}

	if reverse {
		v.tree.DescendFunc(btreemap.LT(hi), btreemap.GE(lo), f)
	} else {
		v.tree.AscendFunc(btreemap.GE(lo), btreemap.LT(hi), f)
	}
	return nil
}

func (v *memView) Close() error {
	v.tree = nil
	return nil
}
