package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// journalVersion is from which version of the cluster on a store has a journal. Before, it must open in earlier builds, too.
	journalVersion = raftcore.Version(raftcore.FeatureJournal)
	// movedBytesMax is how much may have been committed to a store that is moved over while it is in use: that takes some
	// milliseconds then. Others are moved over when they are opened.
	movedBytesMax = 32 << 20
)

// Open opens the store in o.Dir and o.JournalDir, or creates it. Its errors are those of OpenPebble.
//
// A store of an earlier version of the cluster is Pebble's alone, with a log of its own. It moves over when its format allows the
// journal: nothing is copied, and values that Pebble has stay there until they are deleted.
func Open(o PebbleOptions) (KV, error) {
	o.setDefaults()
	begun, err := (&segmentFS{FS: o.FS, dir: o.JournalDir}).begun()
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}
	if begun {
		return openJournaledPebble(o)
	}
	k, err := openPebble(o)
	if err != nil {
		return nil, err
	}
	m := &movingKV{o: o, old: k, now: k, small: k.tableBytes() < movedBytesMax}
	v, err := k.View()
	if err != nil {
		return nil, err
	}
	format, err := loadFormat(v)
	if err := closed(v, err); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	if raftcore.Version(format) >= journalVersion {
		return m, m.move()
	}
	return m, nil
}

// onDisk is what a node asks of a store on a real disk.
type onDisk interface {
	KV
	Progressive
	DiskBytes() uint64
}

// movingKV is a store of Pebble alone that gets a journal as soon as its format allows it, if it is small, and nobody reads it just
// then.
type movingKV struct {
	o     PebbleOptions
	old   *pebbleKV
	now   onDisk // guarded by mu
	small bool   // it was when it was opened

	committed int  // bytes, by the goroutine that commits
	allowed   bool // the format has risen
	moved     atomic.Bool

	onDamage func(*DamageError) // guarded by mu

	mu    sync.RWMutex // held for writing by move, for reading by who uses now
	views atomic.Int64 // open, of the store before it moved
}

// View is part of KV.
func (m *movingKV) View() (View, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	v, err := m.now.View()
	if err != nil || m.moved.Load() {
		return v, err
	}
	m.views.Add(1)
	return &countedView{v.(*pebbleView), &m.views}, nil
}

type countedView struct {
	*pebbleView
	open *atomic.Int64
}

func (v *countedView) Close() error {
	defer v.open.Add(-1)
	return v.pebbleView.Close()
}

// Commit is part of KV.
func (m *movingKV) Commit(b *Batch, sync bool) error {
	m.mu.RLock()
	err := m.now.Commit(b, sync)
	m.mu.RUnlock()
	if err != nil || m.moved.Load() {
		return err
	}
	m.committed += b.Bytes()
	m.allowed = m.allowed || raises(b)
	if m.allowed && m.small && m.committed < movedBytesMax {
		return m.moveIfUnread()
	}
	return nil
}

// raises says whether b raises the format to one that allows a journal.
func raises(b *Batch) bool {
	for _, op := range b.Ops() {
		if op.Kind != Set || !bytes.Equal(op.Key, nodeKey(kindFormat)) {
			continue
		}
		if format, err := decodeFormat(op.Value); err == nil && raftcore.Version(format) >= journalVersion {
			return true
		}
	}
	return false
}

// tableBytes returns how much Pebble has beside its log, of which it allocates more than it uses.
func (k *pebbleKV) tableBytes() uint64 {
	m := k.db.Metrics()
	return m.Table.Local.LiveSize + m.BlobFiles.Local.LiveSize
}

func (m *movingKV) moveIfUnread() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.views.Load() > 0 { // the next commit tries again
		return nil
	}
	err := m.move()
	if err != nil && m.o.OnFatal != nil {
		m.o.OnFatal(err)
	}
	return err
}

// move closes the store, whole, and opens it with a journal. A crash on the way leaves one or the other.
func (m *movingKV) move() error {
	if err := errors.Join(m.old.Flush(), m.old.Close()); err != nil {
		return err
	}
	k, err := openJournaledPebble(m.o)
	if err != nil {
		return fmt.Errorf("%w: cannot migrate the data directory to the storage format of cluster version 4: %w", ErrFailed, err)
	}
	k.OnDamage(m.onDamage)
	m.now = k
	m.moved.Store(true)
	return nil
}

// OnDamage is part of Scrubbing. What Pebble alone has is not any group's: damage to it ends the store.
func (m *movingKV) OnDamage(f func(*DamageError)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onDamage = f
	if k, ok := m.now.(Scrubbing); ok {
		k.OnDamage(f)
	}
}

// Restore is part of Restorer. Only values in the journal can be restored.
func (m *movingKV) Restore(key, value []byte) (bool, error) {
	if k, ok := m.kv().(Restorer); ok {
		return k.Restore(key, value)
	}
	return false, nil
}

func (m *movingKV) kv() onDisk {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.now
}

// Close is part of KV.
func (m *movingKV) Close() error { return m.kv().Close() }

// DiskBytes returns how many bytes the store takes up on its disk.
func (m *movingKV) DiskBytes() uint64 { return m.kv().DiskBytes() }

// Progress is part of Progressive.
func (m *movingKV) Progress() uint64 { return m.kv().Progress() }
