package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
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
	if l, lost := d.n.lost[string(key)]; !lost || l.unrepairable {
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
	delete(d.n.lost, string(key))
	d.n.w.fire(repaired, "node %d repairs entry %d of group %d", d.n.id, indexOf(string(key)), groupOf(string(key)))
	return true, nil
}

// read returns the error for a corrupt value, and reports it as a real store does.
func (n *node) read(key string) error {
	l, lost := n.lost[key]
	if !lost {
		return nil
	}
	damage := &store.DamageError{Group: groupOf(key), File: "disk", Err: errRotten}
	if !l.unrepairable {
		damage.Key = []byte(key)
	} else if !n.inCurrentGeneration(key) { // without a key, the product would blame the replacement
		return damage
	}
	if n.up && n.disk.found != nil {
		n.disk.found(damage)
	}
	return damage
}

func (n *node) inCurrentGeneration(key string) bool {
	v, err := n.mem.View()
	if err != nil {
		return false
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, groupOf(key))
	return err == nil && key == entryKey(groupOf(key), generation, indexOf(key))
}

// scrub reads a group's corrupt values once per election timeout, until there are none.
func (n *node) scrub(g raftcore.GroupID) {
	keys := n.lostOf(g)
	if len(keys) == 0 || n.w.broken != nil {
		return
	}
	for _, key := range keys {
		_ = n.read(key) // reported to the node
	}
	n.w.after(electionTimeout, func() { n.scrub(g) })
}

// lostOf returns the keys of a group's corrupt values, in order.
func (n *node) lostOf(g raftcore.GroupID) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.lost)), func(key string) bool { return groupOf(key) != g })
}

// renew forgets the corruption of the values that a commit writes or deletes.
func (n *node) renew(b *store.Batch) {
	for _, op := range b.Ops() {
		if len(n.lost) == 0 {
			return
		}
		if op.Kind != store.DeleteRange {
			delete(n.lost, string(op.Key))
			continue
		}
		maps.DeleteFunc(n.lost, func(key string, _ loss) bool { return string(op.Key) <= key && key < string(op.Value) }) // keys are independent: the order does not matter
	}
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
		err = v.n.read(string(key))
	}
	return value, err
}

// Scan is part of store.View.
func (v *rottenView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.n.read(string(key))
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}

// heedDamage does what the services do when a read has found corruption.
func (w *world) heedDamage(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && w.rottenAt(n, g) {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.Damaged{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrTombstone) && w.rottenAt(n, g)
}

// corruptionLeft describes a replica that has not been repaired or replaced; "" if there is none.
func (w *world) corruptionLeft() string {
	for _, g := range w.groups() {
		for _, n := range w.nodes {
			if s := n.status(g); len(n.lostOf(g)) > 0 || s != nil && s.Damage != "" {
				return fmt.Sprintf("node %d has %d corrupt entries of group %d: %+v", n.id, len(n.lostOf(g)), g, s)
			}
		}
	}
	return ""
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
