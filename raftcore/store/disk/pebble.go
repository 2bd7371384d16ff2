package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// pebbleKV is a KV backed by Pebble. An I/O failure permanently blocks the goroutine that hits it.
// All Pebble calls that write therefore run on a dedicated goroutine, so that callers can still
// return an error. A second goroutine compacts deleted ranges.
//
// Invariant: once failure is set, every Commit fails and Pebble is not called again, because one of
// its mutexes may be held forever. The directory stays locked until the process exits, because
// Pebble's goroutines may still write to it.
type pebbleKV struct {
	counters             *store.Counters
	onFatal              func(error)
	logf                 func(format string, args ...any)
	writerGoroutineTasks chan func()
	// openCompleted is false while the store is opening. A failure during that time is returned to
	// the caller, and OnFatal is not called.
	openCompleted       atomic.Bool
	failure             atomic.Pointer[error]
	failedCh            chan struct{} // closed when failure is set
	lastWALSyncMarker   atomic.Pointer[dircheck.WALSyncMarker]
	backgroundSyncCount atomic.Uint64 // number of file syncs done by flushes and compactions
	newestManifest      *manifestFile // guarded by Pebble's manifest lock

	spaceReclaimer *diskSpaceReclaimer
	stopReclaimer  context.CancelFunc
	reclaimerDone  chan struct{} // closed when the reclaimer goroutine has exited

	mu          sync.RWMutex // Close takes the write lock; other calls take the read lock
	closed      bool
	db          *pebble.DB
	dirLock     *pebble.Lock  // nil if Pebble has locked the directory itself
	reusedBatch *pebble.Batch // reused by every commit

	syncJournal func() error // fsyncs the journal; nil unless this store indexes a journal
	previous    previousOpening
}

var (
	_ engine.JournalIndex    = (*pebbleKV)(nil)
	_ store.ProgressReporter = (*pebbleKV)(nil)
)

// Progress implements ProgressReporter. The result changes while flushes and compactions advance.
// Commits wait for that work when memtables fill faster than they are flushed.
func (k *pebbleKV) Progress() uint64 { return k.backgroundSyncCount.Load() }

// OpenPebble opens or creates a store in o.Dir that uses only Pebble, without a journal. ErrLocked,
// ErrForeignDirectory and ErrNewerFormat mean that the directory was rejected; any other error
// means that it is corrupt or unreadable. OpenPebble never repairs or erases a store.
func OpenPebble(o PebbleOptions) (store.KV, error) {
	k, err := openPebble(o)
	if err != nil {
		return nil, err
	}
	return k, nil
}

func openPebble(o PebbleOptions) (*pebbleKV, error) {
	o.setDefaults()
	k := &pebbleKV{
		counters:             o.Counters,
		onFatal:              o.OnFatal,
		logf:                 o.Logf,
		writerGoroutineTasks: make(chan func()),
		failedCh:             make(chan struct{}),
		spaceReclaimer:       newDiskSpaceReclaimer(o.reclaimDelay),
		reclaimerDone:        make(chan struct{}),
		syncJournal:          o.syncJournal,
	}

	var ctx context.Context
	ctx, k.stopReclaimer = context.WithCancel(context.Background())
	go k.runWriterLoop()
	err := k.open(o)
	k.openCompleted.Store(true)
	if failure := k.failureErr(); failure != nil && !errors.Is(err, failure) {
		err = errors.Join(err, failure)
	}
	if err != nil {
		k.stopReclaimer()
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}

	go func() {
		defer close(k.reclaimerDone)
		k.spaceReclaimer.run(ctx, k.compact)
	}()
	return k, nil
}

// compact compacts a deleted key range to reclaim its disk space. It returns early if ctx is
// canceled. A store failure also cancels ctx, because the compaction might otherwise block forever.
func (k *pebbleKV) compact(ctx context.Context, r layout.KeyRange) error {
	err := k.db.Compact(ctx, r.Lo, r.Hi, false)
	if err != nil && ctx.Err() == nil {
		return k.markFailed("compact the Pebble database: %w", err)
	}
	k.counters.ReclaimedKeyRanges.Add(1)
	return err
}

func (k *pebbleKV) open(o PebbleOptions) error {
	err := k.runOnWriterGoroutine(func() (err error) {
		opts := k.pebbleOptions(o)
		opts.Lock, err = lockDirIfExists(o)
		if err != nil {
			return err
		}
		if opts.Lock != nil {
			k.previous, err = checkBeforeOpen(o)
		}
		if err == nil && k.syncJournal == nil {
			err = dircheck.CheckWAL(o.Dir, o.FS)
		}
		if err == nil {
			k.db, err = pebble.Open(o.Dir, opts)
		}
		if err != nil && opts.Lock != nil {
			return errors.Join(err, opts.Lock.Close())
		}

		k.dirLock = opts.Lock
		return err
	})
	if err != nil {
		close(k.writerGoroutineTasks)
		return classifyOpenError(err)
	}

	k.reusedBatch = k.db.NewBatch(pebble.WithMaxRetainedSizeBytes(o.MemtableBytes / batchReuseSizeDivisor))
	if err := k.checkFormatVersion(); err != nil {
		return errors.Join(err, k.Close())
	}
	if err := dircheck.RecordOpen(o.dirs()); err != nil {
		return errors.Join(err, k.Close())
	}
	return nil
}

// checkBeforeOpen rejects a damaged directory before Pebble can change it.
func checkBeforeOpen(o PebbleOptions) (previousOpening, error) {
	facts, err := dircheck.Read(o.dirs())
	if err != nil {
		return previousOpening{}, err
	}

	facts.IsJournaled = o.syncJournal != nil
	if err := dircheck.Validate(facts); err != nil {
		return previousOpening{}, err
	}

	manifest, isLegacy := facts.LegacyManifest()
	return previousOpening{isLegacy: isLegacy, hasFlushed: isLegacy && containsFlush(manifest)}, nil
}

// lockDirIfExists locks the directory if it exists, so that its WAL can be checked before Pebble
// opens it. Otherwise it returns nil, and Pebble creates and locks the directory.
func lockDirIfExists(o PebbleOptions) (*pebble.Lock, error) {
	if _, err := o.FS.Stat(o.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return pebble.LockDirectory(o.Dir, o.FS)
}

// checkFormatVersion validates the storage format record of an existing store. If the store is
// empty, it writes that record.
func (k *pebbleKV) checkFormatVersion() error {
	v, err := k.View()
	if err != nil {
		return err
	}

	format, err := store.LoadFormatVersion(v)
	empty := true
	if err == nil && format == 0 {
		err = v.Scan(nil, nil, false, func(_, _ []byte) bool {
			empty = false
			return false
		})
	}

	if err := errors.Join(err, v.Close()); err != nil {
		return err
	}

	switch {
	case format != 0:
		return nil
	case !empty:
		return fmt.Errorf("%w: found a non-empty key-value database that has no multiraftd format version",
			store.ErrForeignDirectory)
	}

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.Version(store.FormatVersion))
	if err := k.Commit(b, true); err != nil {
		return err
	}

	// Flush, so that Pebble starts a new WAL file. Pebble creates a new store's first WAL file in
	// an old format, which lacks the sync offsets needed to distinguish corruption from a torn
	// tail.
	return k.Flush()
}

// Flush implements JournalIndex. It does not block commits.
func (k *pebbleKV) Flush() error {
	var flushed <-chan struct{}
	err := k.runOnWriterGoroutine(func() (err error) {
		flushed, err = k.db.AsyncFlush()
		return err
	})
	if err != nil {
		return err
	}

	select {
	case <-flushed:
		return k.failureErr()
	case <-k.failedCh:
		return k.failureErr()
	}
}

// View implements KV. The view is a Pebble snapshot, which prevents deleted data from being
// reclaimed until it is closed.
func (k *pebbleKV) View() (store.View, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if err := k.checkUsable(); err != nil {
		return nil, err
	}
	k.counters.ViewsOpened.Add(1)
	return &pebbleView{snapshot: k.db.NewSnapshot()}, nil
}

// Commit implements KV by applying b as one Pebble batch. If sync is set, all earlier commits
// become durable too. They are either in the same WAL file, or in an older file that was fsynced
// when it was closed.
func (k *pebbleKV) Commit(b *store.Batch, sync bool) error {
	k.mu.RLock()
	defer k.mu.RUnlock()
	err := k.checkUsable()
	if err == nil {
		err = k.commit(b, sync)
	}
	k.counters.RecordCommit(b, sync, err)
	return err
}

func (k *pebbleKV) commit(b *store.Batch, sync bool) error {
	if !sync && len(b.Ops()) == 0 {
		return nil
	}
	if err := k.buildPebbleBatch(b); err != nil {
		return k.markFailed("build a Pebble write batch: %w", err)
	}

	k.spaceReclaimer.trackDeletes(b)
	err := k.runOnWriterGoroutine(func() error { return k.db.Apply(k.reusedBatch, &pebble.WriteOptions{Sync: sync}) })
	if err != nil {
		return k.markFailed("commit a Pebble write batch: %w", err)
	}
	return nil
}

// Apply implements JournalIndex.
func (k *pebbleKV) Apply(b *store.Batch) error { return k.commit(b, false) }

func (k *pebbleKV) buildPebbleBatch(b *store.Batch) error {
	k.reusedBatch.Reset()
	if err := k.addWALSyncMarker(); err != nil {
		return err
	}

	for _, op := range b.Ops() {
		if err := k.addOpToBatch(op); err != nil {
			return err
		}
	}
	return nil
}

// addWALSyncMarker starts the Pebble batch with a sync marker, which records how much of the WAL
// has been fsynced. CheckWAL uses the marker to detect corruption.
//
// The marker also ensures that the batch is never empty. Pebble would skip the fsync for an empty
// batch, which would leave earlier commits unsynced.
func (k *pebbleKV) addWALSyncMarker() error {
	var buf [dircheck.SyncMarkerBytes]byte
	var marker dircheck.WALSyncMarker
	if last := k.lastWALSyncMarker.Load(); last != nil {
		marker = *last
	}
	return k.reusedBatch.LogData(marker.Encode(buf[:0]), nil)
}

func (k *pebbleKV) addOpToBatch(op store.Op) error {
	switch op.Kind {
	case store.Set:
		into := k.reusedBatch.SetDeferred(len(op.Key), len(op.Head)+len(op.Value))
		copy(into.Key, op.Key)
		copy(into.Value[copy(into.Value, op.Head):], op.Value)
		return into.Finish()
	case store.Delete:
		return k.reusedBatch.Delete(op.Key, nil)
	case store.DeleteRange:
		if bytes.Compare(op.Key, op.Value) >= 0 {
			return nil
		}
		return k.reusedBatch.DeleteRange(op.Key, op.Value, nil)
	}
	return fmt.Errorf("unknown operation type %d in a write batch", op.Kind)
}

// DiskBytes returns the store's disk usage, or 0 if it is closed or has failed.
func (k *pebbleKV) DiskBytes() uint64 {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if k.checkUsable() != nil {
		return 0
	}
	return k.db.Metrics().DiskSpaceUsage()
}

// Close implements KV. It waits for calls in progress. All views must already be closed. If the
// store has failed, Pebble is left open.
func (k *pebbleKV) Close() error {
	k.stopReclaimer()
	if k.openCompleted.Load() {
		select {
		case <-k.reclaimerDone:
		case <-k.failedCh: // after a failure the reclaimer may be blocked forever
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if k.closed {
		return nil
	}
	if err := k.failureErr(); err != nil {
		return err
	}

	k.closed = true
	err := k.runOnWriterGoroutine(func() error {
		err := errors.Join(k.reusedBatch.Close(), k.db.Close())
		if k.dirLock != nil {
			err = errors.Join(err, k.dirLock.Close())
		}
		return err
	})

	close(k.writerGoroutineTasks)
	return err
}

func (k *pebbleKV) checkUsable() error {
	if k.closed {
		return store.ErrClosed
	}
	return k.failureErr()
}
