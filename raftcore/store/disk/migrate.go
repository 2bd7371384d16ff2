package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

const (
	// firstVersionWithJournal is the first cluster version at which a store uses a journal. At
	// earlier versions, the store must stay readable by builds that have no journal.
	firstVersionWithJournal = raftcore.Version(raftcore.FeatureJournal)
	// onlineMigrationBytesMax is the size limit for migrating a store to the journal while the node
	// is running. Such a migration takes a few milliseconds. A larger store is migrated the next
	// time it is opened.
	onlineMigrationBytesMax = 32 << 20
)

// Open opens or creates the store in o.Dir and o.JournalDir. It returns the same errors as
// OpenPebble.
//
// At older cluster versions, a store keeps everything in Pebble and has no journal. The store adds
// the journal once its format version allows one. That migration copies no data: existing values
// stay in Pebble until they are deleted.
func Open(o PebbleOptions) (store.KV, error) {
	o.setDefaults()
	hasJournal, err := findParts(o)
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}

	if hasJournal {
		k, err := openJournaledPebble(o)
		if err != nil {
			return nil, err
		}
		return k, nil
	}

	k, err := openWithoutJournal(o)
	if err != nil {
		return nil, err
	}

	m := &journalMigratingKV{
		opts:           o,
		preMigrationKV: k,
		activeKV:       k,
		wasSmallAtOpen: k.sstableAndBlobBytes() < onlineMigrationBytesMax,
	}

	format, err := k.readFormatVersion()
	if err != nil {
		return nil, errors.Join(err, k.Close())
	}
	if raftcore.Version(format) >= firstVersionWithJournal {
		return m, m.migrateToJournal()
	}
	return m, nil
}

func (k *pebbleKV) readFormatVersion() (uint32, error) {
	v, err := k.View()
	if err != nil {
		return 0, err
	}

	format, err := store.LoadFormatVersion(v)
	return format, errors.Join(err, v.Close())
}

// openWithoutJournal opens a store in which findParts has found no journal. It returns ErrDamaged if
// the store has had one.
func openWithoutJournal(o PebbleOptions) (*pebbleKV, error) {
	k, err := openPebble(o)
	if err != nil {
		return nil, err
	}

	replayPosition, err := engine.LoadReplayPosition(k)
	if err == nil && replayPosition != 0 {
		err = fmt.Errorf("%w: the journal %s is missing or empty", store.ErrDamaged, o.JournalDir)
	}
	if err == nil {
		err = k.previous.checkAbsentJournal(o, k)
	}
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, errors.Join(err, k.Close()))
	}
	return k, nil
}

// CheckComplete returns ErrDamaged if only a part of a store exists. A new, empty store would take that
// part for its garbage.
func CheckComplete(o PebbleOptions) error {
	o.setDefaults()
	_, err := findParts(o)
	return err
}

// findParts reports whether the store has a journal, and returns the error of CheckComplete.
func findParts(o PebbleOptions) (hasJournal bool, err error) {
	hasJournal, journalErr := (&segmentFS{FS: o.FS, dir: o.JournalDir}).hasSegments()
	hasSealedFiles, sealedErr := newSealedFS(o).hasSegments()
	if err := errors.Join(journalErr, sealedErr); err != nil {
		return false, err
	}

	_, err = o.FS.Stat(o.Dir)
	return hasJournal, dircheck.ValidateParts(o.dirs(), !errors.Is(err, fs.ErrNotExist), hasJournal, hasSealedFiles)
}

// diskKV is the interface that a node needs from an on-disk store.
type diskKV interface {
	store.KV
	store.ProgressReporter
	DiskBytes() uint64
}

// journalMigratingKV is a store that keeps everything in Pebble at first, and adds a journal while
// it is running. It migrates once three conditions hold: its format version allows a journal, it is
// small, and it has no open views.
type journalMigratingKV struct {
	opts           PebbleOptions
	preMigrationKV *pebbleKV
	activeKV       diskKV // the store in use; guarded by mu
	wasSmallAtOpen bool   // at open, the store was below onlineMigrationBytesMax

	committedBytes    int  // bytes committed since opening; used only by Commit
	journalAllowed    bool // the storage format version is now firstVersionWithJournal or later
	migratedToJournal atomic.Bool
	needsReopen       atomic.Bool // the journal is allowed, but the store is too large to migrate now

	onCorruption func(*store.CorruptionError) // guarded by mu

	mu        sync.RWMutex // migration takes the write lock; users of activeKV take the read lock
	openViews atomic.Int64 // number of open views of the Pebble-only store
}

var (
	_ store.CorruptionNotifier   = (*journalMigratingKV)(nil)
	_ store.ProgressReporter     = (*journalMigratingKV)(nil)
	_ SealingReporter            = (*journalMigratingKV)(nil)
	_ store.ValueRestorer        = (*journalMigratingKV)(nil)
	_ store.FirstOrLastKeyFinder = (*openCountingView)(nil)
	_ engine.SmallValueScanner   = (*openCountingView)(nil)
)

// View implements KV.
func (m *journalMigratingKV) View() (store.View, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	v, err := m.activeKV.View()
	if err != nil || m.migratedToJournal.Load() {
		return v, err
	}
	m.openViews.Add(1)
	return &openCountingView{v.(*pebbleView), &m.openViews}, nil
}

type openCountingView struct {
	*pebbleView
	openViews *atomic.Int64
}

func (v *openCountingView) Close() error {
	defer v.openViews.Add(-1)
	return v.pebbleView.Close()
}

// Commit implements KV.
func (m *journalMigratingKV) Commit(b *store.Batch, sync bool) error {
	m.mu.RLock()
	err := m.activeKV.Commit(b, sync)
	m.mu.RUnlock()

	if err != nil || m.migratedToJournal.Load() {
		return err
	}

	m.committedBytes += b.Bytes()
	m.journalAllowed = m.journalAllowed || store.FormatVersionSetBy(b) >= firstVersionWithJournal
	if m.journalAllowed && m.wasSmallAtOpen && m.committedBytes < onlineMigrationBytesMax {
		return m.migrateIfNoViews()
	}

	m.needsReopen.Store(m.journalAllowed)
	return nil
}

// sstableAndBlobBytes returns the size of Pebble's tables and blob files. It excludes the WAL,
// which is preallocated.
func (k *pebbleKV) sstableAndBlobBytes() uint64 {
	m := k.db.Metrics()
	return m.Table.Local.LiveSize + m.BlobFiles.Local.LiveSize
}

func (m *journalMigratingKV) migrateIfNoViews() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.openViews.Load() > 0 { // cannot migrate while views are open; the next commit retries
		return nil
	}

	err := m.migrateToJournal()
	if err != nil && m.opts.OnFatal != nil {
		m.opts.OnFatal(err)
	}
	return err
}

// migrateToJournal flushes and closes the Pebble-only store, and reopens it with a journal. A crash
// at any point leaves a valid store of either kind.
func (m *journalMigratingKV) migrateToJournal() error {
	if err := errors.Join(m.preMigrationKV.Flush(), m.preMigrationKV.Close()); err != nil {
		return err
	}

	k, err := openJournaledPebble(m.opts)
	if err != nil {
		return fmt.Errorf("%w: cannot migrate the data directory to the storage format of cluster version 4: %w",
			store.ErrFailed, err)
	}

	k.OnCorruption(m.onCorruption)
	m.activeKV = k
	m.migratedToJournal.Store(true)
	return nil
}

// OnCorruption implements CorruptionNotifier. f is called only after the store has migrated to the
// journal. Before that, corruption cannot be attributed to one Raft group, so it fails the whole
// store instead.
func (m *journalMigratingKV) OnCorruption(f func(*store.CorruptionError)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onCorruption = f
	if k, ok := m.activeKV.(store.CorruptionNotifier); ok {
		k.OnCorruption(f)
	}
}

// Restore implements ValueRestorer. Only values in the journal can be restored.
func (m *journalMigratingKV) Restore(key, value []byte) (bool, error) {
	if k, ok := m.currentKV().(store.ValueRestorer); ok {
		return k.Restore(key, value)
	}
	return false, nil
}

func (m *journalMigratingKV) currentKV() diskKV {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.activeKV
}

// Close implements KV.
func (m *journalMigratingKV) Close() error { return m.currentKV().Close() }

// DiskBytes returns the store's disk usage.
func (m *journalMigratingKV) DiskBytes() uint64 { return m.currentKV().DiskBytes() }

// Progress implements ProgressReporter.
func (m *journalMigratingKV) Progress() uint64 { return m.currentKV().Progress() }

// SealingStatus implements SealingReporter.
func (m *journalMigratingKV) SealingStatus() SealingStatus {
	if k, ok := m.currentKV().(SealingReporter); ok {
		return k.SealingStatus()
	}

	status := SealingStatus{Status: sealer.Status{IsConverting: true, UnconvertedBytes: int64(m.DiskBytes())}}
	if m.needsReopen.Load() {
		status.Err = errors.New(
			"the store is from before cluster version 4, and converts only after a restart of the node")
	}
	return status
}
