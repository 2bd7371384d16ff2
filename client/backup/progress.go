package backup

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// Progress tracks a running backup, verification or restore. The zero value is ready to use.
type Progress struct {
	phase           atomic.Pointer[string]
	recordsDone     atomic.Int64
	bytesDone       atomic.Int64
	bytesTotal      atomic.Int64 // 0 if unknown
	partitionsDone  atomic.Int64
	partitionsTotal atomic.Int64
	// progressEventCount increases on any progress. A watchdog goroutine polls it to detect a
	// stalled operation.
	progressEventCount atomic.Int64
	diskWaiters        atomic.Int64 // goroutines that are waiting for the local disk
	objectStoreWaiters atomic.Int64 // goroutines that are waiting for an object store
}

// State is a snapshot of a [Progress]. Its counters are reset whenever Phase changes.
type State struct {
	Phase                      string // the current step, such as "copying"
	Records, Bytes, BytesTotal int64  // BytesTotal is 0 if the total is unknown
	// Number of finished partitions, and total number of partitions.
	Partitions, PartitionsAll int64
}

// State returns the current progress. It is safe to call while the operation runs.
func (p *Progress) State() State {
	s := State{Records: p.recordsDone.Load(), Bytes: p.bytesDone.Load(), BytesTotal: p.bytesTotal.Load(),
		Partitions: p.partitionsDone.Load(), PartitionsAll: p.partitionsTotal.Load()}
	if phase := p.phase.Load(); phase != nil {
		s.Phase = *phase
	}
	return s
}

func (p *Progress) startPhase(phase string, totalBytes int64, partitions int) {
	p.partitionsDone.Store(0)
	p.partitionsTotal.Store(int64(partitions))
	p.recordsDone.Store(0)
	p.bytesDone.Store(0)
	p.bytesTotal.Store(totalBytes)
	p.phase.Store(&phase)
}

func (p *Progress) addRecordsAndBytes(records, bytes int64) {
	p.recordsDone.Add(records)
	p.bytesDone.Add(bytes)
	p.progressEventCount.Add(1)
}

func (p *Progress) markPartitionDone() {
	p.partitionsDone.Add(1)
	p.progressEventCount.Add(1)
}

// trackDiskIO runs f, which does I/O on the local disk. The backup or restore counts as making
// progress while f runs, so a slow disk never makes it fail with ErrStalled.
func (p *Progress) trackDiskIO(f func() error) error {
	p.diskWaiters.Add(1)
	defer p.diskWaiters.Add(-1)
	defer p.progressEventCount.Add(1)
	return f()
}

// trackObjectStoreIO runs f, which does I/O on an object store. An object store can hang, so the
// backup or restore fails with ErrStalled if f makes no progress for too long.
func (p *Progress) trackObjectStoreIO(f func() error) error {
	p.objectStoreWaiters.Add(1)
	defer p.objectStoreWaiters.Add(-1)
	defer p.progressEventCount.Add(1)
	return f()
}

// attachToContext returns a context that carries p, so that [Moving] can report progress to p.
func (p *Progress) attachToContext(ctx context.Context) context.Context {
	return objstore.WithProgress(ctx, func() { p.progressEventCount.Add(1) })
}

// Moving signals that a slow Place.Put is still making progress. An implementation of Put should
// call it with Put's context whenever it has sent data. Otherwise a long upload can fail with
// [ErrStalled].
func Moving(ctx context.Context) { objstore.ReportProgress(ctx) }

// watchdogChecksPerTimeout is how often, per timeout period, startWatchdog checks whether a backup
// or restore has made progress.
const watchdogChecksPerTimeout = 8

// startWatchdog starts a goroutine that detects a stalled backup or restore. It cancels the
// returned context with ErrStalled after 2*timeout without progress. It waits that long so that a
// hung request to the cluster times out first, with a more specific error. The returned function
// stops the goroutine.
func (p *Progress) startWatchdog(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if timeout <= 0 {
		return ctx, func() { cancel(nil) }
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(max(timeout/watchdogChecksPerTimeout, time.Millisecond))
		defer tick.Stop()

		for last, still := p.progressEventCount.Load(), 0; still < 2*watchdogChecksPerTimeout; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			still++
			if now := p.progressEventCount.Load(); now != last || p.diskWaiters.Load() > 0 {
				last, still = now, 0
			}
		}

		err := fmt.Errorf("%w for %v", ErrStalled, 2*timeout)
		if p.objectStoreWaiters.Load() > 0 {
			err = fmt.Errorf("%w: the object store is not accepting data", err)
		}
		cancel(err)
	}()

	return ctx, func() {
		cancel(nil)
		<-ended
	}
}
