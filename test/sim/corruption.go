package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file is the part of a disk that has corrupt values. rotting.go decides which ones they are.

// loss describes a corrupt value.
type loss struct {
	unrepairable bool // the disk does not name the value, as with a corrupt Pebble table
}

var errRotten = errors.New("injected: a checksum does not match")

// OnDamage is part of store.Scrubbing.
func (d *disk) OnDamage(f func(*store.DamageError)) { d.found = f }

// Restore is part of store.Restorer.
func (d *disk) Restore(key, value []byte) (bool, error) {
	if !d.n.alive(d.life) {
		return false, errDown
	}
	if l, lost := d.n.corrupt.lost[string(key)]; !lost || l.unrepairable {
		return false, nil
	}
	v, err := d.n.mem.View()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if stored, err := v.Get(key); err != nil || !bytes.Equal(stored, value) {
		return false, nil
	}
	delete(d.n.corrupt.lost, string(key))
	d.n.w.fire(repaired, "node %d repairs entry %d of group %d", d.n.id, indexOf(string(key)), groupOf(string(key)))
	return true, nil
}

// corruptValues tracks the corrupt values on a node's disk.
type corruptValues struct {
	n    *node
	lost map[string]loss // by key
}

// rottenView fails reads of corrupt values.
type rottenView struct {
	store.View
	n *node
}

// Get is part of store.View.
func (v *rottenView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err == nil {
		err = v.n.corrupt.read(string(key))
	}
	return value, err
}

// Scan is part of store.View.
func (v *rottenView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.n.corrupt.read(string(key))
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}

// entryKey returns the key of a log entry; see the layout in package store.
func entryKey(g raftcore.GroupID, generation uint64, i raftcore.Index) string {
	prefix := store.MachinePrefix(g, generation)
	prefix[len(prefix)-1] = 'L'
	return string(binary.BigEndian.AppendUint64(prefix, uint64(i)))
}

func isEntryKey(key string) bool { return len(key) == 26 && key[17] == 'L' }

func groupOf(key string) raftcore.GroupID {
	g, _, _ := store.KeyGroup([]byte(key))
	return g
}

func generationOf(key string) uint64 { return binary.BigEndian.Uint64([]byte(key[9:])) }

func indexOf(key string) raftcore.Index {
	return raftcore.Index(binary.BigEndian.Uint64([]byte(key[len(key)-8:])))
}

// read returns the error for a corrupt value, and reports it as a real store does.
func (cv *corruptValues) read(key string) error {
	l, lost := cv.lost[key]
	if !lost {
		return nil
	}
	damage := &store.DamageError{Group: groupOf(key), File: "disk", Err: errRotten}
	if !l.unrepairable {
		damage.Key = []byte(key)
	} else if !cv.inCurrentGeneration(key) { // without a key, the product would blame the replacement
		return damage
	}
	if cv.n.up && cv.n.disk.found != nil {
		cv.n.disk.found(damage)
	}
	return damage
}

func (cv *corruptValues) inCurrentGeneration(key string) bool {
	v, err := cv.n.mem.View()
	if err != nil {
		return false
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, groupOf(key))
	return err == nil && key == entryKey(groupOf(key), generation, indexOf(key))
}

// scrub reads a group's corrupt values once per election timeout, until there are none.
func (cv *corruptValues) scrub(g raftcore.GroupID) {
	keys := cv.lostOf(g)
	if len(keys) == 0 || cv.n.w.broken != nil {
		return
	}
	for _, key := range keys {
		_ = cv.read(key) // reported to the node
	}
	cv.n.w.loop.after(electionTimeout, func() { cv.scrub(g) })
}

// lostOf returns the keys of a group's corrupt values, in order.
func (cv *corruptValues) lostOf(g raftcore.GroupID) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(cv.lost)), func(key string) bool { return groupOf(key) != g })
}

// renew forgets the corruption of the values that a commit writes or deletes.
func (cv *corruptValues) renew(b *store.Batch) {
	for _, op := range b.Ops() {
		if len(cv.lost) == 0 {
			return
		}
		if op.Kind != store.DeleteRange {
			delete(cv.lost, string(op.Key))
			continue
		}
		maps.DeleteFunc(cv.lost, func(key string, _ loss) bool { return string(op.Key) <= key && key < string(op.Value) }) // keys are independent: the order does not matter
	}
}

// liveView returns a view of the node's disk with its unsynced commits, if it still has them.
func (cv *corruptValues) liveView() store.View {
	if v, err := cv.n.mem.View(); err == nil {
		return v
	}
	return cv.n.mem.Synced()
}

// hasIntact reports whether a key on the node's disk holds the committed entry, and is readable.
func (cv *corruptValues) hasIntact(v store.View, key string) bool {
	m := cv.n.w.machines.models[groupOf(key)]
	at, data, err := store.EntryData(v, groupOf(key), generationOf(key), indexOf(key))
	_, lost := cv.lost[key]
	return err == nil && !lost && m != nil && at.Index <= m.applied && entryHash(at, data) == m.entries[at.Index]
}

// watchLastCopy checks that a commit does not delete the last intact copy of a committed entry
// whose records are retained.
func (cv *corruptValues) watchLastCopy(b *store.Batch) {
	n := cv.n
	if len(n.w.rotting.hit) == 0 {
		return
	}
	v := n.mem.Synced()
	for _, op := range b.Ops() {
		if op.Kind != store.DeleteRange {
			continue
		}
		err := v.Scan(op.Key, op.Value, false, func(k, _ []byte) bool {
			if key := string(k); isEntryKey(key) && n.w.rotting.isCorruptSomewhere(key) && n.w.rotting.retains(key) && cv.hasIntact(v, key) && !n.w.rotting.hasOtherCopy(n, key) {
				n.w.violate("the last intact copy is deleted", "node %d, group %d, entry %d", n.id, groupOf(key), indexOf(key))
			}
			return true
		})
		if err != nil {
			n.w.violate("the store can't be read", "node %d: %v", n.id, err)
		}
	}
}
