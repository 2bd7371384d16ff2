package main

import (
	"math/rand/v2"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
)

// blockCache models a node's page cache. It evicts the block that was loaded first.
type blockCache struct {
	isCached map[string]bool
	ring     []string
	next     int
}

// newBlockCache returns an empty cache, whose size depends on the seed.
func newBlockCache(seed uint64) blockCache {
	blocks := []int{16, 16, 64, 256}[rand.New(rand.NewPCG(seed, 140)).IntN(4)]
	return blockCache{isCached: map[string]bool{}, ring: make([]string, blocks)}
}

// load caches the block that holds key, and reports whether it was missing.
func (c *blockCache) load(key []byte) (missed bool) {
	block := blockOfKey(key)
	if c.isCached[string(block)] {
		return false
	}

	delete(c.isCached, c.ring[c.next])
	c.ring[c.next] = string(block)
	c.isCached[c.ring[c.next]] = true
	c.next = (c.next + 1) % len(c.ring)
	return true
}

func (c *blockCache) addWrites(b *store.Batch) {
	for _, op := range b.Ops() {
		if op.Kind == store.Set {
			c.load(op.Key)
		}
	}
}

// Packages store and partition define these parts of the key format.
const (
	replicaPrefixBytes = 17 // key space, Raft group and generation
	indexRowKeyBytes   = replicaPrefixBytes + 2 + 8
	offsetIndexSpace   = 1
	timeIndexSpace     = 3
)

// blockOfKey returns the key prefix that one disk read loads. Each log entry and each index row has
// its own block, because a simulated log stands for a much longer one. The remaining state of a
// replica fits in memory and is read sequentially, so it counts as one block.
func blockOfKey(key []byte) []byte {
	switch {
	case len(key) <= replicaPrefixBytes:
		return key[:1]
	case isIndexRowKey(key) || isEntryKey(string(key)):
		return key
	}
	return key[:replicaPrefixBytes]
}

func isIndexRowKey(key []byte) bool {
	g, _, ok := store.RaftGroupOfKey(key)
	return ok && g != raftcore.MetadataGroup && len(key) == indexRowKeyBytes &&
		(key[replicaPrefixBytes+1] == offsetIndexSpace || key[replicaPrefixBytes+1] == timeIndexSpace)
}

// meteredIndex charges the reads of a journal's index to the node's disk. It lies below the
// journaled store, so that the product's code still receives the store's own views.
type meteredIndex struct {
	engine.MemIndex
	node *node
}

// View implements engine.JournalIndex.
func (i meteredIndex) View() (store.View, error) { return i.node.meteredViewOf(i.MemKV) }

func (n *node) meteredViewOf(kv *store.MemKV) (store.View, error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	return &meteredView{v, n}, nil
}

// meteredView charges each key that it reads to the node's disk.
type meteredView struct {
	store.View
	node *node
}

// Get implements store.View.
func (v *meteredView) Get(key []byte) ([]byte, error) {
	if err := v.node.chargeRead(key); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan implements store.View.
func (v *meteredView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var readErr error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		readErr = v.node.chargeRead(key)
		return readErr == nil && f(key, value)
	})
	if err != nil {
		return err
	}
	return readErr
}
