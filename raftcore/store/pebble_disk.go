package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	upkeepInterval   = time.Second
	collectInterval  = 20 * time.Second
	collectShare     = 20               // Collect, which reads the index, has at most one part of so many of the time
	forwardBytesMax  = 16 << 20         // copied forward in a second
	forwardTimeMax   = 15 * time.Second // in one Collect: all other upkeep waits meanwhile
	replayedBytesMax = 256 << 20        // then the index is flushed
	scrubbedBytes    = 4 << 20          // read in each interval: a terabyte in three days
)

// journaledPebble is a JournaledKV whose index is Pebble, on a real disk. A goroutine of its own looks after it.
type journaledPebble struct {
	*JournaledKV
	index *pebbleKV
	end   context.CancelFunc
	ended chan struct{}
}

func openJournaledPebble(o PebbleOptions) (*journaledPebble, error) {
	k, index, err := openJournaled(o)
	if err != nil {
		return nil, err
	}
	return lookAfter(k, index), nil
}

// openJournaled opens both, and leaves it to the caller to look after them.
func openJournaled(o PebbleOptions) (*JournaledKV, *pebbleKV, error) {
	var opened atomic.Pointer[JournaledKV]
	onFatal := o.OnFatal
	o.OnFatal = func(err error) {
		if k := opened.Load(); k != nil { // else it is on its way: the index returns its failure from each call
			_ = k.fail("the Pebble database that indexes the Raft log files failed: %w", err) // recorded there, and told to onFatal
		}
	}
	o.barrier = func() error {
		if k := opened.Load(); k != nil {
			return k.journal.Sync()
		}
		return nil // what is replayed is durable
	}
	index, err := openPebble(o)
	if err != nil {
		return nil, nil, err
	}
	segments := &segmentFS{FS: o.FS, dir: o.JournalDir, counters: o.Counters}
	err = segments.makeDurable()
	if err == nil {
		var k *JournaledKV
		onCut := func(end journal.Position) {
			if o.Logf != nil {
				o.Logf("the Raft log files were not closed cleanly: segment %s is valid up to byte %d, and any later data is discarded", journal.Name(end.Segment()), end.Offset())
			}
		}
		if k, err = OpenJournaled(index, JournalOptions{Segments: segments, SegmentBytes: o.SegmentBytes, OnFatal: onFatal, Counters: o.Counters, OnCut: onCut}); err == nil {
			opened.Store(k)
			return k, index, nil
		}
	}
	return nil, nil, fmt.Errorf("open the journal in %s: %w", o.JournalDir, errors.Join(err, index.Close()))
}

func lookAfter(k *JournaledKV, index *pebbleKV) *journaledPebble {
	ctx, end := context.WithCancel(context.Background())
	p := &journaledPebble{JournaledKV: k, index: index, end: end, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		p.run(ctx)
	}()
	return p
}

// run looks after the store until ctx ends, or the store does.
func (p *journaledPebble) run(ctx context.Context) {
	ticks := time.NewTicker(upkeepInterval)
	defer ticks.Stop()
	last, collect := p.journal.End(), time.Now().Add(collectInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
		}
		end := p.journal.End()
		err := p.Clean()
		if err == nil && end == last {
			err = p.Vouch()
		}
		if err == nil {
			err = p.Scrub(scrubbedBytes)
		}
		if err == nil && p.Unflushed() > replayedBytesMax {
			err = p.Flush()
		}
		if err == nil && time.Now().After(collect) && p.Collectable() {
			collect, err = p.collect(ctx)
		}
		if err != nil {
			return // the store has failed, and has told so
		}
		last = p.journal.End()
	}
}

// collect is Collect with a clock, and returns when the next one may begin. Only the time for reading the index puts that off:
// deleting and copying take long just when there is much space to give back.
func (p *journaledPebble) collect(ctx context.Context) (next time.Time, err error) {
	if err := p.Flush(); err != nil { // before the clock runs: the survey would wait for it, and a slow disk count twentyfold
		return next, err
	}
	began := time.Now()
	dying, err := p.survey()
	if err != nil {
		return next, err
	}
	surveyed := time.Now()
	next = began.Add(max(collectInterval, collectShare*surveyed.Sub(began)))
	return next, p.makeRoom(dying, func(bytes int) bool { return time.Since(surveyed) < forwardTimeMax && pause(ctx, bytes) })
}

// pause waits as long as bytes may take to be copied, and says whether to go on.
func pause(ctx context.Context, bytes int) bool {
	enough := time.NewTimer(time.Duration(bytes) * time.Second / forwardBytesMax)
	defer enough.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-enough.C:
		return true
	}
}

// Close is part of KV.
func (p *journaledPebble) Close() error {
	p.end()
	select {
	case <-p.ended:
	case <-p.index.dead: // it may be stopped for good
	}
	return p.JournaledKV.Close()
}

// DiskBytes returns how many bytes the store takes up on its disk.
func (p *journaledPebble) DiskBytes() uint64 { return p.index.DiskBytes() + uint64(p.journal.Bytes()) }

// Progress is part of Progressive.
func (p *journaledPebble) Progress() uint64 { return p.index.Progress() }
