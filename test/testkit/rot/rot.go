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

// CorruptFileName is the file name in every corruption error.
const CorruptFileName = "000007.seg"

// errChecksum is the cause of every corruption error.
var errChecksum = errors.New("checksum mismatch")

// KV is a store in which selected values are corrupt.
type KV struct {
	store.KV
	mu           sync.Mutex
	corruptKeys  map[string]bool
	onCorruption func(*store.CorruptionError)

	rejectRepairs bool

	// commitMu lets a test commit while a node is using the store, which allows only one committer.
	commitMu sync.Mutex
}

// Wrap returns a KV around kv with no corrupt values.
func Wrap(kv store.KV) *KV { return &KV{KV: kv, corruptKeys: map[string]bool{}} }

// OnCorruption implements store.CorruptionNotifier.
func (k *KV) OnCorruption(f func(*store.CorruptionError)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.onCorruption = f
}

// CorruptMatchingValues marks stored values of Raft group g as corrupt if match returns true for
// their key. It returns the number of corrupted values.
func (k *KV) CorruptMatchingValues(g raftcore.GroupID, match func(key []byte) bool) (corrupted int, err error) {
	v, err := k.KV.View()
	if err != nil {
		return 0, err
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	err = v.Scan([]byte{0}, []byte{0xff}, false, func(key, _ []byte) bool {
		if of, _, ok := store.RaftGroupOfKey(key); ok && of == g && match(key) {
			k.corruptKeys[string(key)] = true
			corrupted++
		}
		return true
	})
	return corrupted, errors.Join(err, v.Close())
}

// ReportAllCorruption reports every corrupt value to the OnCorruption callback, and returns their
// number.
func (k *KV) ReportAllCorruption() int {
	k.mu.Lock()
	keys := slices.Sorted(maps.Keys(k.corruptKeys))
	k.mu.Unlock()
	for _, key := range keys {
		// Ignore the error: errorIfCorrupt also passes it to the OnCorruption callback.
		_ = k.errorIfCorrupt([]byte(key))
	}
	return len(keys)
}

// IsEntryKey reports whether key holds a Raft log entry.
func IsEntryKey(key []byte) bool { return len(key) == 1+8+8+1+8 && key[0] == 2 && key[17] == 'L' }

// IsAppliedStateKey reports whether key is the store key of a replica's applied state. A replica
// cannot start if that value is unreadable.
func IsAppliedStateKey(key []byte) bool { return len(key) == 1+8+8+1 && key[0] == 2 && key[17] == 'A' }

// MatchEntryAt returns a matcher for the log entry with index i.
func MatchEntryAt(i raftcore.Index) func(key []byte) bool {
	return func(key []byte) bool {
		return IsEntryKey(key) && binary.BigEndian.Uint64(key[len(key)-8:]) == uint64(i)
	}
}

// Commit implements store.KV. It clears the corruption of every key that the batch writes or
// deletes.
func (k *KV) Commit(b *store.Batch, sync bool) error {
	k.commitMu.Lock()
	defer k.commitMu.Unlock()

	k.mu.Lock()
	for _, op := range b.Ops() {
		if op.Kind == store.DeleteRange {
			// The order does not matter, because each key is tested independently.
			maps.DeleteFunc(k.corruptKeys, func(key string, _ bool) bool {
				return bytes.Compare(op.Key, []byte(key)) <= 0 && bytes.Compare([]byte(key), op.Value) < 0
			})
		} else {
			delete(k.corruptKeys, string(op.Key))
		}
	}
	k.mu.Unlock()
	return k.KV.Commit(b, sync)
}

// Restore implements store.ValueRestorer.
func (k *KV) Restore(key, value []byte) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.rejectRepairs {
		return false, nil
	}

	v, err := k.KV.View()
	if err != nil {
		return false, err
	}

	stored, err := v.Get(key)
	same := err == nil && bytes.Equal(stored, value)
	if same {
		delete(k.corruptKeys, string(key))
	}
	if errors.Is(err, store.ErrNotFound) {
		err = nil
	}
	return same, errors.Join(err, v.Close())
}

// RejectRepairs makes Restore reject every value, so that a corrupt replica must be replaced.
func (k *KV) RejectRepairs() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rejectRepairs = true
}

// View implements store.KV.
func (k *KV) View() (store.View, error) {
	v, err := k.KV.View()
	return &corruptingView{v, k}, err
}

// errorIfCorrupt returns an error if the value of key is corrupt, and also passes it to the
// OnCorruption callback.
func (k *KV) errorIfCorrupt(key []byte) error {
	k.mu.Lock()
	lost := k.corruptKeys[string(key)]
	found := k.onCorruption
	k.mu.Unlock()

	if !lost {
		return nil
	}

	g, _, _ := store.RaftGroupOfKey(key)
	err := &store.CorruptionError{Group: g, File: CorruptFileName, Key: bytes.Clone(key), Err: errChecksum}
	if found != nil {
		found(err)
	}
	return err
}

type corruptingView struct {
	store.View
	kv *KV
}

// Get implements store.View.
func (v *corruptingView) Get(key []byte) ([]byte, error) {
	if err := v.kv.errorIfCorrupt(key); err != nil {
		return nil, err
	}
	return v.View.Get(key)
}

// Scan implements store.View.
func (v *corruptingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var damage error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		damage = v.kv.errorIfCorrupt(key)
		return damage == nil && f(key, value)
	})
	return errors.Join(damage, err)
}
