package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	maintenanceInterval = time.Second
	gcInterval          = 20 * time.Second
	// These constants let garbage collection start before gcInterval has passed. It starts early if
	// data was deleted and the journal has grown by both 1/earlyGCGrowthDivisor of its size and
	// earlyGCGrowthBytesMin. Without the early start, a small partition with heavy writes could
	// accumulate many times its own size in garbage.
	earlyGCGrowthDivisor  = 8
	earlyGCGrowthBytesMin = 32 << 20
	// Garbage collection may spend at most 1/gcScanTimeDivisor of the time on scanning the index.
	gcScanTimeDivisor      = 20
	relocateBytesPerSecond = 16 << 20 // rate limit for relocating live values
	// relocateTimeMax limits how long one garbage collection copies live values, because other
	// maintenance waits meanwhile.
	relocateTimeMax = 15 * time.Second
	// The index is flushed once crash recovery would have to replay more than this many bytes.
	unflushedBytesMax = 256 << 20
	// Bytes verified per maintenance interval; one terabyte takes about three days.
	scrubBytesPerInterval = 4 << 20
)

// journaledPebble is an on-disk JournaledKV that uses Pebble as its index. It runs the store's
// periodic maintenance in a goroutine.
type journaledPebble struct {
	*JournaledKV
	index           *pebbleKV
	stopMaintenance context.CancelFunc
	maintenanceDone chan struct{}
}

func openJournaledPebble(o PebbleOptions) (*journaledPebble, error) {
	k, index, err := openIndexAndJournal(o)
	if err != nil {
		return nil, err
	}
	return startMaintenance(k, index), nil
}

// openIndexAndJournal opens the Pebble index and the journal. It does not start background
// maintenance, such as garbage collection.
func openIndexAndJournal(o PebbleOptions) (*JournaledKV, *pebbleKV, error) {
	var opened atomic.Pointer[JournaledKV]
	onFatal := o.OnFatal
	o.OnFatal = func(err error) {
		// k is nil while the store is still opening. A failure at that stage needs no callback,
		// because opening the store returns the error.
		if k := opened.Load(); k != nil {
			// markFailed records the failure and calls onFatal, so its returned error is not
			// needed.
			_ = k.markFailed("the Pebble database that indexes the Raft log files failed: %w", err)
		}
	}

	o.syncJournal = func() error {
		if k := opened.Load(); k != nil {
			return k.journal.Sync()
		}
		// No fsync is needed while the store is opening. The index then holds only commits that
		// were replayed from the journal, so they are already on disk.
		return nil
	}

	index, err := openPebble(o)
	if err != nil {
		return nil, nil, err
	}

	segments := &segmentFS{FS: o.FS, dir: o.JournalDir, counters: o.Counters}
	err = segments.createDirDurably()
	if err == nil {
		var k *JournaledKV
		onCut := func(end journal.Position) {
			if o.Logf != nil {
				o.Logf("the Raft log files were not closed cleanly: segment %s is valid up to byte %d, "+
					"and any later data is discarded", journal.SegmentFileName(end.Segment()), end.Offset())
			}
		}

		k, err = OpenJournaled(index, JournalOptions{
			SegmentDir:   segments,
			SegmentBytes: o.SegmentBytes,
			OnFatal:      onFatal,
			Counters:     o.Counters,
			OnTornTail:   onCut,
			DiskSpace:    o.DiskSpace,
			Budget:       diskbudget.New(),
		})
		if err == nil {
			k.hasOtherLinks = segments.hasOtherLinks
			opened.Store(k)
			return k, index, nil
		}
	}

	return nil, nil, fmt.Errorf("open the journal in %s: %w", o.JournalDir, errors.Join(err, index.Close()))
}

func startMaintenance(k *JournaledKV, index *pebbleKV) *journaledPebble {
	ctx, end := context.WithCancel(context.Background())
	p := &journaledPebble{JournaledKV: k, index: index, stopMaintenance: end, maintenanceDone: make(chan struct{})}
	go func() {
		defer close(p.maintenanceDone)
		p.runMaintenance(ctx)
	}()
	return p
}

// runMaintenance performs periodic maintenance until ctx is canceled or the store fails.
func (p *journaledPebble) runMaintenance(ctx context.Context) {
	ticks := time.NewTicker(maintenanceInterval)
	defer ticks.Stop()

	last := p.journal.EndPosition()
	schedule := newGCSchedule(time.Now(), 0, p.journal.Bytes())
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
		}

		end := p.journal.EndPosition()
		err := p.DeleteDroppedSegments()
		if err == nil && end == last {
			err = p.WriteSyncMarker()
		}
		if err == nil {
			err = p.Scrub(scrubBytesPerInterval)
		}
		if err == nil && p.UnflushedBytes() > unflushedBytesMax {
			err = p.Flush()
		}

		isDue := schedule.isDue(time.Now(), p.journal.Bytes(), p.hasNewDeletes()) && p.MayHaveGarbage()
		isUrgent := time.Now().After(schedule.earliestStart) && p.NeedsGarbageCollection()
		if err == nil && (isDue || isUrgent) {
			schedule, err = p.collectGarbage(ctx)
		}
		if err != nil {
			return // the store has failed and has already called OnFatal
		}
		last = p.journal.EndPosition()
	}
}

// gcSchedule determines when the next garbage collection starts.
type gcSchedule struct {
	earliestStart, regularStart time.Time
	// Garbage collection may start before regularStart once the journal has grown to this size.
	journalBytesForEarlyStart int64
}

// newGCSchedule returns the schedule for the next garbage collection. The arguments describe the
// previous one: its start time, the duration of its index scan, and the journal's size afterwards.
func newGCSchedule(began time.Time, scanTime time.Duration, journalBytes int64) gcSchedule {
	return gcSchedule{
		began.Add(gcScanTimeDivisor * scanTime),
		began.Add(gcInterval),
		journalBytes + max(earlyGCGrowthBytesMin, journalBytes/earlyGCGrowthDivisor),
	}
}

func (s gcSchedule) isDue(now time.Time, journalBytes int64, hasNewDeletes bool) bool {
	return now.After(s.earliestStart) &&
		(now.After(s.regularStart) || hasNewDeletes && journalBytes >= s.journalBytesForEarlyStart)
}

// collectGarbage garbage collects the journal, with limits on how fast and how long it copies live
// values. It returns the schedule for the next collection.
//
// A slow index scan postpones the next collection. Slow deleting and copying does not: it means
// that there is much garbage, so the next collection should not wait.
func (p *journaledPebble) collectGarbage(ctx context.Context) (next gcSchedule, err error) {
	scan, err := p.beginGCScan()
	if err != nil {
		return next, err
	}

	// The delay until the next collection is a multiple of the scan time, which excludes the flush.
	began := time.Now()
	sparse, err := p.dropUnusedSegments(scan)
	if err != nil {
		return next, err
	}

	scanned := time.Now()
	err = p.reclaimSegmentSpace(sparse, func(bytes int) bool {
		return time.Since(scanned) < relocateTimeMax && throttleRelocation(ctx, bytes)
	})
	return newGCSchedule(began, scanned.Sub(began), p.journal.Bytes()), err
}

// throttleRelocation sleeps for as long as the rate limit requires after copying the given number
// of bytes. It returns false if ctx is canceled.
func throttleRelocation(ctx context.Context, bytes int) bool {
	enough := time.NewTimer(time.Duration(bytes) * time.Second / relocateBytesPerSecond)
	defer enough.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-enough.C:
		return true
	}
}

// Close implements KV.
func (p *journaledPebble) Close() error {
	p.stopMaintenance()
	select {
	case <-p.maintenanceDone:
	case <-p.index.failedCh: // after a failure the maintenance goroutine may be blocked forever
	}
	return p.JournaledKV.Close()
}

// DiskBytes returns the disk usage of the index and the journal.
func (p *journaledPebble) DiskBytes() uint64 { return p.index.DiskBytes() + uint64(p.journal.Bytes()) }

// Progress implements ProgressReporter.
func (p *journaledPebble) Progress() uint64 { return p.index.Progress() }
