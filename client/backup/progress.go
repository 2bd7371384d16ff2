package backup

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Progress tracks a running backup, verification or restore. The zero value is ready to use.
type Progress struct {
	phase   atomic.Pointer[string]
	records atomic.Int64
	bytes   atomic.Int64
	total   atomic.Int64 // bytes, 0 = not known
	parts   atomic.Int64 // partitions that are done
	ofParts atomic.Int64
	moves   atomic.Int64 // anything at all
	local   atomic.Int64 // goroutines that wait for the disk and not for the cluster
	away    atomic.Int64 // goroutines that wait for an object store
}

// State is a snapshot of a [Progress]. The counters restart in each phase.
type State struct {
	Phase                      string // the current step, such as "copying"
	Records, Bytes, BytesTotal int64  // BytesTotal is 0 if the total is unknown
	Partitions, PartitionsAll  int64  // finished partitions and all partitions
}

// State returns the current progress. It is safe to call while the operation runs.
func (p *Progress) State() State {
	s := State{Records: p.records.Load(), Bytes: p.bytes.Load(), BytesTotal: p.total.Load(),
		Partitions: p.parts.Load(), PartitionsAll: p.ofParts.Load()}
	if phase := p.phase.Load(); phase != nil {
		s.Phase = *phase
	}
	return s
}

func (p *Progress) begin(phase string, totalBytes int64, partitions int) {
	p.parts.Store(0)
	p.ofParts.Store(int64(partitions))
	p.records.Store(0)
	p.bytes.Store(0)
	p.total.Store(totalBytes)
	p.phase.Store(&phase)
}

func (p *Progress) add(records, bytes int64) {
	p.records.Add(records)
	p.bytes.Add(bytes)
	p.moves.Add(1)
}

func (p *Progress) partitionDone() {
	p.parts.Add(1)
	p.moves.Add(1)
}

// onDisk runs f, which waits for this machine's disk: however long that takes, the cluster is not late.
func (p *Progress) onDisk(f func() error) error {
	p.local.Add(1)
	defer p.local.Add(-1)
	defer p.moves.Add(1)
	return f()
}

// atStore runs f, which waits for an object store. That may hang as the cluster may.
func (p *Progress) atStore(f func() error) error {
	p.away.Add(1)
	defer p.away.Add(-1)
	defer p.moves.Add(1)
	return f()
}

type movingKey struct{}

// moving has Moving count for p.
func (p *Progress) moving(ctx context.Context) context.Context {
	return context.WithValue(ctx, movingKey{}, p)
}

// Moving reports progress from within a slow Place.Put. An implementation should call it with Put's
// context whenever it has sent data. Otherwise a long upload can fail with [ErrStalled].
func Moving(ctx context.Context) {
	if p, ok := ctx.Value(movingKey{}).(*Progress); ok {
		p.moves.Add(1)
	}
}

// watchdogChecks is how often, in a timeout, the watchdog looks.
const watchdogChecks = 8

// watch ends the context that it returns when nothing has moved for twice the timeout. Calls to the cluster give up
// by themselves after the timeout, and say why; this ends what hangs without an error.
func (p *Progress) watch(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if timeout <= 0 {
		return ctx, func() { cancel(nil) }
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(max(timeout/watchdogChecks, time.Millisecond))
		defer tick.Stop()
		for last, still := p.moves.Load(), 0; still < 2*watchdogChecks; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			still++
			if now := p.moves.Load(); now != last || p.local.Load() > 0 {
				last, still = now, 0
			}
		}
		err := fmt.Errorf("%w for %v", ErrStalled, 2*timeout)
		if p.away.Load() > 0 {
			err = fmt.Errorf("%w: the object store is not accepting data", err)
		}
		cancel(err)
	}()
	return ctx, func() { cancel(nil); <-ended }
}
