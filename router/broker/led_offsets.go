package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// sumUpTimeMax is for how long one question has old records read for their times: others wait behind it. Who asks again
	// has the next ones read, and librdkafka does so twice only.
	sumUpTimeMax = 5 * time.Second
	// storedInterval is between two looks whether an order can be seen in the store, which takes one write.
	storedInterval = time.Millisecond
)

// summing bounds how many partitions have their old records read at once, in the whole process: it is work for the disk.
var summing = make(chan struct{}, 1)

// HighWatermark in place of an offset means the one behind the last record.
const HighWatermark = -1

// current is reading, for responses that depend on the end of the log. Its views contain every
// record that was acknowledged before, which a deposed leader could not guarantee.
func (l *Led) current(ctx context.Context) (*reading, error) {
	r, err := l.reading(ctx)
	if err != nil {
		return nil, err
	}
	if l.s.proposer.confirmLeaders(ctx, l); l.confirmed.err != nil {
		return nil, l.confirmed.err
	}
	return r, r.awaitReadable(actors.AllApplied)
}

// CurrentBounds returns where the partition begins and ends, for who may have appended a moment ago.
func (l *Led) CurrentBounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	r, err := l.current(ctx)
	if err != nil {
		return 0, 0, refused(l.s.core, err)
	}
	b, err := r.bounds()
	return b.start, b.high, refused(l.s.core, err)
}

// FirstSince returns the first record whose own time is millis or later; false if there is none. The error may be
// partition.ErrNotSummedUp: then it can be found later.
func (l *Led) FirstSince(ctx context.Context, millis int64) (partition.Timed, bool, error) {
	return l.find(ctx, func(v store.View, prefix []byte, src partition.Source) (partition.Timed, bool, error) {
		return partition.FirstSince(v, prefix, src, millis)
	})
}

// Latest returns the first of the records with the largest time of their own, likewise.
func (l *Led) Latest(ctx context.Context) (partition.Timed, bool, error) {
	return l.find(ctx, partition.Latest)
}

func (l *Led) find(ctx context.Context, look func(store.View, []byte, partition.Source) (partition.Timed, bool, error)) (t partition.Timed, ok bool, err error) {
	r, err := l.current(ctx)
	if err != nil {
		return t, false, refused(l.s.core, err)
	}
	enough, cancel := context.WithTimeout(ctx, sumUpTimeMax)
	defer cancel()
	for {
		err = r.inflated(func(v store.View, prefix []byte, src partition.Source) error {
			t, ok, err = look(v, prefix, src)
			return err
		})
		if !errors.Is(err, partition.ErrNotSummedUp) {
			return t, ok, refused(l.s.core, err)
		}
		if enough.Err() != nil {
			return t, false, err
		}
		if err := l.sumUp(ctx, enough, r); err != nil {
			return t, false, refused(l.s.core, err)
		}
	}
}

// sumUp reads a block of old records, and has all replicas note their largest time. It stops early when enough ends.
func (l *Led) sumUp(ctx, enough context.Context, r *reading) error {
	select {
	case summing <- struct{}{}:
		defer func() { <-summing }()
	case <-enough.Done():
		return nil
	}
	var sum partition.Summary
	var lacks bool
	err := r.entries(func(v store.View, prefix []byte, src partition.Source) (err error) {
		sum, lacks, err = partition.SumUp(v, prefix, src, func() bool { return enough.Err() != nil })
		return err
	})
	if err != nil || !lacks {
		return err
	}
	_, err = l.order(ctx, r, sum.AppendTo(nil))
	return err
}

// order proposes what only a leader's node may, and waits until it can be seen in the store.
func (l *Led) order(ctx context.Context, r *reading, payload []byte) (raftcore.Outcome, error) {
	res, err := l.s.proposer.propose(ctx, l.hosted, payload)
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, judged(res.Outcome)
	}
	look := time.NewTicker(storedInterval)
	defer look.Stop()
	for {
		var state store.State
		if err := r.view(func(v store.View, _ []byte, generation uint64) (err error) {
			state, err = store.LoadState(v, l.hosted.Group, generation)
			return err
		}); err != nil || state.Applied >= res.At.Index {
			return res.Outcome, err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return raftcore.Outcome{}, ctx.Err()
		}
	}
}

// DeleteRecords deletes the records before an offset, on all replicas, and returns the first one that is left then. HighWatermark
// deletes all that there are.
func (l *Led) DeleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	start, err := l.deleteRecords(ctx, before)
	return start, refused(l.s.core, err)
}

func (l *Led) deleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	ends, err := l.s.proposer.readEnds(ctx, false, l.hosted.Group)
	if err != nil {
		return 0, err
	}
	start, high := ends[0].start, ends[0].high
	if before == HighWatermark {
		before = high
	}
	if before < 0 || before > high {
		return 0, &partition.OutOfRangeError{Offset: before, LogStart: start, HighWatermark: high}
	}
	r, err := l.reading(ctx)
	if err == nil {
		r.known = high
		err = r.awaitReadable(before - 1)
	}
	if err != nil || before <= start {
		return start, err
	}
	var t partition.Truncation
	var any bool
	err = r.entries(func(v store.View, prefix []byte, _ partition.Source) (err error) {
		t, any, err = partition.TruncationTo(v, prefix, before)
		return err
	})
	if err != nil || !any {
		return before, err
	}
	o, err := l.order(ctx, r, t.AppendTo(nil))
	return o.Offset, err
}

// EpochEnd returns where the records end that leaders of a term and of earlier ones have stored, and the latest of those terms that has
// any; 0 = none has.
func (l *Led) EpochEnd(ctx context.Context, term uint64) (last uint64, end raftcore.Offset, err error) {
	r, err := l.current(ctx)
	if err == nil {
		err = r.entries(func(v store.View, prefix []byte, src partition.Source) (err error) {
			last, end, err = partition.EpochEnd(v, prefix, src, term)
			return err
		})
	}
	return last, end, refused(l.s.core, err)
}
