package rot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// File is what errors name.
const File = "000007.seg"

// errChecksum is the cause in each error.
var errChecksum = errors.New("checksum mismatch")

// KV is a store of which some values are lost.
type KV struct {
	store.KV
	mu    sync.Mutex
	lost  map[string]bool // by key
	found func(*store.DamageError)

	unrepairable bool
}

// Wrap returns kv, of which nothing is lost yet.
func Wrap(kv store.KV) *KV { return &KV{KV: kv, lost: map[string]bool{}} }

// OnDamage is part of store.Scrubbing.
func (k *KV) OnDamage(f func(*store.DamageError)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.found = f
}

// Rot loses the values of a group whose keys match, as they are stored now, and returns how many.
func (k *KV) Rot(g raftcore.GroupID, match func(key []byte) bool) (lost int, err error) {
	v, err := k.KV.View()
	if err != nil {
		return 0, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	err = v.Scan([]byte{0}, []byte{0xff}, false, func(key, _ []byte) bool {
		if of, _, ok := store.KeyGroup(key); ok && of == g && match(key) {
			k.lost[string(key)] = true
			lost++
		}
		return true
	})
	return lost, errors.Join(err, v.Close())
}

// Scrub looks at all that is lost, and returns how many values that are.
func (k *KV) Scrub() int {
	k.mu.Lock()
	keys := slices.Sorted(maps.Keys(k.lost))
	k.mu.Unlock()
	for _, key := range keys {
		_ = k.look([]byte(key)) // who has asked for it by OnDamage is told
	}
	return len(keys)
}

// Entry matches the entries of Raft's log.
func Entry(key []byte) bool { return len(key) == 1+8+8+1+8 && key[0] == 2 && key[17] == 'L' }

// State matches the applied state, without which a replica does not open.
func State(key []byte) bool { return len(key) == 1+8+8+1 && key[0] == 2 && key[17] == 'A' }

// EntryAt returns a matcher for the log entry with index i.
func EntryAt(i raftcore.Index) func(key []byte) bool {
	return func(key []byte) bool { return Entry(key) && binary.BigEndian.Uint64(key[len(key)-8:]) == uint64(i) }
}

// Commit is part of store.KV.
func (k *KV) Commit(b *store.Batch, sync bool) error {
	k.mu.Lock()
	for _, op := range b.Ops() {
		if op.Kind == store.DeleteRange {
			maps.DeleteFunc(k.lost, func(key string, _ bool) bool { // each by itself: the order does not matter
				return bytes.Compare(op.Key, []byte(key)) <= 0 && bytes.Compare([]byte(key), op.Value) < 0
			})
		} else {
			delete(k.lost, string(op.Key))
		}
	}
	k.mu.Unlock()
	return k.KV.Commit(b, sync)
}

// Restore is part of store.Restorer.
func (k *KV) Restore(key, value []byte) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.unrepairable {
		return false, nil
	}
	v, err := k.KV.View()
	if err != nil {
		return false, err
	}
	stored, err := v.Get(key)
	same := err == nil && bytes.Equal(stored, value)
	if same {
		delete(k.lost, string(key))
	}
	if errors.Is(err, store.ErrNotFound) {
		err = nil
	}
	return same, errors.Join(err, v.Close())
}

// RejectRepairs makes Restore reject every value, so that only a replacement helps.
func (k *KV) RejectRepairs() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unrepairable = true
}

// View is part of store.KV.
func (k *KV) View() (store.View, error) {
	v, err := k.KV.View()
	return &view{v, k}, err
}

// look returns an error for a value that is lost, and tells whoever wants to know.
func (k *KV) look(key []byte) error {
	k.mu.Lock()
	lost, found := k.lost[string(key)], k.found
	k.mu.Unlock()
	if !lost {
		return nil
	}
	g, _, _ := store.KeyGroup(key)
	err := &store.DamageError{Group: g, File: File, Key: bytes.Clone(key), Err: errChecksum}
	if found != nil {
		found(err)
	}
	return err
}

type view struct {
	store.View
	kv *KV
}

// Get is part of store.View.
func (v *view) Get(key []byte) ([]byte, error) {
	if err := v.kv.look(key); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan is part of store.View.
func (v *view) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.kv.look(key)
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}
