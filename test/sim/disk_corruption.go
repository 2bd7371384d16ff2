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

// This file simulates corrupt values on a disk. corruption.go chooses which values to corrupt.

// corruptValue describes one corrupt value.
type corruptValue struct {
	// unrepairable makes the read error omit the key, as the error for a corrupt Pebble table does.
	// Without the key, the node cannot repair the value.
	unrepairable bool
	// isOnDisk means that a bit is flipped in a sealed file. Otherwise corruptView fails the reads.
	isOnDisk bool
}

var errChecksum = errors.New("injected: a checksum does not match")

// OnCorruption implements store.CorruptionNotifier.
func (d *disk) OnCorruption(f func(*store.CorruptionError)) { d.onCorruption = f }

// Restore implements store.ValueRestorer.
func (d *disk) Restore(key, value []byte) (bool, error) {
	if !d.node.stillRunning(d.incarnation) {
		return false, errNodeDown
	}
	if l, lost := d.node.corruptValues.byKey[string(key)]; !lost || l.unrepairable {
		return false, nil
	}

	v, err := d.node.memStore.View()
	if err != nil {
		return false, err
	}
	defer v.Close()

	if stored, err := v.Get(key); err != nil || !bytes.Equal(stored, value) {
		return false, nil
	}

	if d.node.corruptValues.byKey[string(key)].isOnDisk {
		j := d.node.journaledDisk
		j.flippedValues[string(key)] = flippedValue{j.flippedValues[string(key)].span, true}
		if isRestored, err := j.kv.Restore(key, value); err != nil || !isRestored {
			d.node.sim.failf("journal", "node %d does not accept the intact value of key %x: %v", d.node.id, key, err)
		}
	}

	delete(d.node.corruptValues.byKey, string(key))
	d.node.sim.recordFault(entryRepaired, "node %d repairs entry %d of group %d",
		d.node.id, indexOfKey(string(key)), groupOfKey(string(key)))
	return true, nil
}

// corruptValueTracker tracks the corrupt values on a node's disk.
type corruptValueTracker struct {
	node  *node
	byKey map[string]corruptValue
}

// corruptView fails reads of corrupt values.
type corruptView struct {
	store.View
	node *node
}

// Get implements store.View.
func (v *corruptView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err == nil {
		err = v.checkIntact(string(key))
	}
	return value, err
}

// Scan implements store.View.
func (v *corruptView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.checkIntact(string(key))
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}

func (v *corruptView) checkIntact(key string) error {
	if v.node.corruptValues.byKey[key].isOnDisk {
		v.node.sim.failf("journal", "node %d reads the corrupt value of key %x without an error", v.node.id, key)
	}
	return v.node.corruptValues.checkIntact(key)
}

// entryKey returns the store key of log entry i of Raft group g. Package store defines the key
// format.
func entryKey(g raftcore.GroupID, generation uint64, i raftcore.Index) string {
	prefix := store.StateMachineKeyPrefix(g, generation)
	prefix[len(prefix)-1] = 'L'
	return string(binary.BigEndian.AppendUint64(prefix, uint64(i)))
}

func isEntryKey(key string) bool { return len(key) == 26 && key[17] == 'L' }

func groupOfKey(key string) raftcore.GroupID {
	g, _, _ := store.RaftGroupOfKey([]byte(key))
	return g
}

func keyGenerationOf(key string) uint64 { return binary.BigEndian.Uint64([]byte(key[9:])) }

func indexOfKey(key string) raftcore.Index {
	return raftcore.Index(binary.BigEndian.Uint64([]byte(key[len(key)-8:])))
}

// checkIntact returns nil if the value under key is intact. Otherwise it returns a corruption
// error, and also passes that error to the node's corruption callback, as a real store does.
func (cv *corruptValueTracker) checkIntact(key string) error {
	l, lost := cv.byKey[key]
	if !lost {
		return nil
	}

	damage := &store.CorruptionError{Group: groupOfKey(key), File: "disk", Err: errChecksum}
	if !l.unrepairable {
		damage.Key = []byte(key)
	} else if !cv.keyBelongsToCurrentReplica(key) {
		// The value belongs to an earlier, deleted replica of this Raft group. Do not call the
		// corruption callback. The error names only the Raft group and no key, so the node would
		// wrongly mark its current replica as corrupt.
		return damage
	}

	if cv.node.up && cv.node.disk.onCorruption != nil {
		cv.node.disk.onCorruption(damage)
	}
	return damage
}

func (cv *corruptValueTracker) keyBelongsToCurrentReplica(key string) bool {
	v, err := cv.node.memStore.View()
	if err != nil {
		return false
	}
	defer v.Close()
	generation, err := store.CurrentKeyGeneration(v, groupOfKey(key))
	return err == nil && key == entryKey(groupOfKey(key), generation, indexOfKey(key))
}

// scrubUntilRepaired simulates a background scrub. It reads a Raft group's corrupt values once per
// election timeout, until none are left.
func (cv *corruptValueTracker) scrubUntilRepaired(g raftcore.GroupID) {
	keys := cv.keysOfGroup(g)
	if len(keys) == 0 || cv.node.sim.violation != nil {
		return
	}
	for _, key := range keys {
		_ = cv.checkIntact(key) // Ignore the error: checkIntact also passes it to the node.
	}
	cv.node.sim.eventLoop.scheduleAfter(electionTimeout, func() { cv.scrubUntilRepaired(g) })
}

// keysOfGroup returns the sorted keys of a Raft group's corrupt values.
func (cv *corruptValueTracker) keysOfGroup(g raftcore.GroupID) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(cv.byKey)), func(key string) bool { return groupOfKey(key) != g })
}

// needsView reports whether a corrupt value is intact below corruptView.
func (cv *corruptValueTracker) needsView() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(cv.byKey)), func(v corruptValue) bool { return !v.isOnDisk })
}

// clearOverwrittenCorruption clears the corruption of the values that a commit writes or deletes.
func (cv *corruptValueTracker) clearOverwrittenCorruption(b *store.Batch) {
	for _, op := range b.Ops() {
		if len(cv.byKey) == 0 {
			return
		}
		if op.Kind != store.DeleteRange {
			delete(cv.byKey, string(op.Key))
			continue
		}

		// Keys are independent, so the order does not matter.
		maps.DeleteFunc(cv.byKey, func(key string, _ corruptValue) bool {
			return string(op.Key) <= key && key < string(op.Value)
		})
	}
}

// viewIncludingUnsyncedWrites returns a view of the node's disk that includes unsynced commits. If
// the node has lost power, the view has only the synced data.
func (cv *corruptValueTracker) viewIncludingUnsyncedWrites() store.View {
	if v, err := cv.node.memStore.View(); err == nil {
		return v
	}
	return cv.node.memStore.SyncedView()
}

// hasIntactEntry reports whether the value under key is readable and equals the committed log entry
// at that index.
func (cv *corruptValueTracker) hasIntactEntry(v store.View, key string) bool {
	m := cv.node.sim.stateMachineChecker.referenceByGroup[groupOfKey(key)]
	at, data, err := store.ReadEntryData(v, groupOfKey(key), keyGenerationOf(key), indexOfKey(key))
	_, lost := cv.byKey[key]
	return err == nil && !lost && m != nil && at.Index <= m.appliedIndex &&
		entryHash(at, data) == m.entryHashes[at.Index]
}

// checkLastCopyNotDeleted checks that a batch does not delete the last intact copy of a committed
// log entry, unless retention has already removed the entry's records.
func (cv *corruptValueTracker) checkLastCopyNotDeleted(b *store.Batch) {
	n := cv.node
	if len(n.sim.corruptionInjector.everCorruptReplicas) == 0 {
		return
	}

	v := n.memStore.SyncedView()
	for _, op := range b.Ops() {
		if op.Kind != store.DeleteRange {
			continue
		}

		err := v.Scan(op.Key, op.Value, false, func(k, _ []byte) bool {
			key := string(k)
			if isEntryKey(key) && n.sim.corruptionInjector.isEntryCorruptOnAnyNode(key) &&
				n.sim.corruptionInjector.isEntryRetained(key) && cv.hasIntactEntry(v, key) &&
				!n.sim.corruptionInjector.isIntactOnOtherDisk(n, key) {
				n.sim.failf("the last intact copy is deleted", "node %d, group %d, entry %d",
					n.id, groupOfKey(key), indexOfKey(key))
			}
			return true
		})
		if err != nil {
			n.sim.failf("the store can't be read", "node %d: %v", n.id, err)
		}
	}
}
