package sortedmap

import (
	"cmp"
	"iter"

	"github.com/RaduBerinde/btreemap"
)

// degree is small, because a change copies one node of each level of the tree.
const degree = 16

// Map is an immutable map. The zero value is empty.
type Map[K cmp.Ordered, V any] struct{ tree *btreemap.BTreeMap[K, V] }

// With returns a map in which key has the given value.
func (m Map[K, V]) With(key K, value V) Map[K, V] {
	tree := m.cloneTree()
	tree.ReplaceOrInsert(key, value)
	return Map[K, V]{tree}
}

// Without returns a map that lacks key.
func (m Map[K, V]) Without(key K) Map[K, V] {
	tree := m.cloneTree()
	tree.Delete(key)
	return Map[K, V]{tree}
}

func (m Map[K, V]) cloneTree() *btreemap.BTreeMap[K, V] {
	if m.tree == nil {
		return btreemap.New[K, V](degree, cmp.Compare[K])
	}

	// Clone writes to its receiver, which other goroutines may be reading.
	header := *m.tree
	return header.Clone()
}

// Len returns the number of keys.
func (m Map[K, V]) Len() int {
	if m.tree == nil {
		return 0
	}
	return m.tree.Len()
}

// Get returns the value of key, or false if the map lacks key.
func (m Map[K, V]) Get(key K) (value V, ok bool) {
	if m.tree != nil {
		_, value, ok = m.tree.Get(key)
	}
	return value, ok
}

// Floor returns the value of the highest key that is at most key, or false if there is none.
func (m Map[K, V]) Floor(key K) (value V, ok bool) {
	if m.tree != nil {
		_, value, ok = m.tree.SeekLE(key)
	}
	return value, ok
}

// All yields the keys and values in ascending order of the keys.
func (m Map[K, V]) All(yield func(K, V) bool) {
	if m.tree != nil {
		m.tree.AscendFunc(btreemap.Min[K](), btreemap.Max[K](), yield)
	}
}

// Values yields the values in ascending order of their keys.
func (m Map[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) { m.All(func(_ K, value V) bool { return yield(value) }) }
}
