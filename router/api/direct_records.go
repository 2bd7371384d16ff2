package api

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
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

// Confirm has all these partitions confirm their leadership concurrently. Otherwise each does so
// by itself before its first response that depends on the end of the log. Nil elements are skipped.
func (d *Direct) Confirm(ctx context.Context, partitions ...*Led) {
	d.s.confirmLeaders(ctx, partitions...)
}

// confirmLeaders sets Led.confirmed where it is not set yet.
func (s *recordService) confirmLeaders(ctx context.Context, partitions ...*Led) {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(l *Led) bool { return l == nil || l.confirmed != nil })
	if len(partitions) == 0 {
		return
	}
	items, answers := make([]dispatch.Routed, len(partitions)), make([]endAnswer, len(partitions))
	for i, l := range partitions {
		answers[i] = make(endAnswer, 1)
		items[i] = dispatch.Routed{Group: l.hosted.Group, Msg: &actors.ReadEnd{Reply: answers[i]}}
	}
	s.core.Dispatch(items...)
	ctx, cancel := context.WithTimeout(ctx, unaryTimeout)
	defer cancel()
	for i, l := range partitions {
		select {
		case b := <-answers[i]:
			l.confirmed = &b
		case <-ctx.Done():
			l.confirmed = &bounds{err: fail(reason.NoLeader, "the leader of Raft group %d cannot reach a majority of the replicas to confirm that it is still the leader", l.hosted.Group)}
		case <-s.closed.Done():
			l.confirmed = &bounds{err: errStopping()}
		}
	}
}

// current is reading, for responses that depend on the end of the log. Its views contain every
// record that was acknowledged before, which a deposed leader could not guarantee.
func (l *Led) current(ctx context.Context) (*reading, error) {
	r, err := l.reading(ctx)
	if err != nil {
		return nil, err
	}
	if l.s.confirmLeaders(ctx, l); l.confirmed.err != nil {
		return nil, l.confirmed.err
	}
	return r, r.awaitReadable(actors.AllApplied)
}

// CurrentBounds returns where the partition begins and ends, for who may have appended a moment ago.
func (l *Led) CurrentBounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	r, err := l.current(ctx)
	if err != nil {
		return 0, 0, l.s.refused(err)
	}
	b, err := r.bounds()
	return b.start, b.high, l.s.refused(err)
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
		return t, false, l.s.refused(err)
	}
	enough, cancel := context.WithTimeout(ctx, sumUpTimeMax)
	defer cancel()
	for {
		err = r.inflated(func(v store.View, prefix []byte, src partition.Source) error {
			t, ok, err = look(v, prefix, src)
			return err
		})
		if !errors.Is(err, partition.ErrNotSummedUp) {
			return t, ok, l.s.refused(err)
		}
		if enough.Err() != nil {
			return t, false, err
		}
		if err := l.sumUp(ctx, enough, r); err != nil {
			return t, false, l.s.refused(err)
		}
	}
}

// inflated is entries for who may have to unpack batches.
func (r *reading) inflated(f func(v store.View, prefix []byte, src partition.Source) error) error {
	inflating <- struct{}{}
	defer func() { <-inflating }()
	return r.entries(f)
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
	res, err := l.s.propose(ctx, l.hosted, payload, 0)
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
	return start, l.s.refused(err)
}

func (l *Led) deleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	ends, err := l.s.readEnds(ctx, false, l.hosted.Group)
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
	return last, end, l.s.refused(err)
}
