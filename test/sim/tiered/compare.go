package tiered

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// readsPerComparison bounds the cost of a comparison.
const readsPerComparison = 4

// log is a consistent view of a partition.
type log struct {
	view     store.View
	prefix   []byte
	entries  partition.EntrySource
	sections partition.SectionSource // nil for the untiered copy
}

func (l log) read(from raftcore.Offset, opts partition.ReadOptions) (partition.Chunk, error) {
	opts.RemoteSections = l.sections
	return partition.Read(l.view, l.prefix, l.entries, from, opts)
}

// ClientSections returns a source that reads like a broker, with the faults of the bucket.
func (b *Bucket) ClientSections() partition.SectionSource {
	return &tiering.Storage{Bucket: Client{Bucket: b}}
}

// Compare compares random reads and searches of a replica with those of the untiered copy. It does
// nothing if the replica lags or never had an object. An operation may fail because of the bucket
// only while faults are injected, and only with a partition.RemoteError.
func (p *Partition) Compare(v store.View, g raftcore.GroupID, generation uint64) error {
	c := p.checker
	prefix := store.StateMachineKeyPrefix(g, generation)
	state, err := partition.LoadSummary(v, prefix)
	if err != nil || !haveSameBounds(&state, &p.state) || state.Remote.End == 0 ||
		state.LogStart == state.HighWatermark {
		return err
	}

	entries := partition.NewEntrySource(v, g, generation)
	replica := log{v, prefix, entries, c.ClientSections()}
	err = withView(p.untiered.kv, func(v store.View) error {
		untiered := log{v, nil, p.untiered.readEntry, nil}
		if err := p.compareReads(replica, untiered); err != nil {
			return err
		}
		return p.compareSearches(replica, untiered)
	})

	_, isRemote := errors.AsType[*partition.RemoteError](err)
	blamesReplica := errors.Is(err, partition.ErrCorrupt) || errors.Is(err, store.ErrDamaged) ||
		errors.Is(err, partition.ErrOutOfRange)
	if isRemote && !blamesReplica && (c.InjectsFaults() || c.IsDown) {
		c.CountEvent(RemoteReadFailed)
		return nil
	}

	if err == nil && state.Remote.End > state.LogStart {
		c.CountEvent(RemoteRangeCompared)
	}
	return err
}

func (p *Partition) randomOffset() raftcore.Offset {
	s, rnd := &p.state, p.checker.rnd
	if rnd.IntN(3) == 0 { // near the border between the tiers
		return max(s.LogStart, min(s.RowsStart(), s.HighWatermark-1)-raftcore.Offset(rnd.IntN(4)))
	}
	return s.LogStart + raftcore.Offset(rnd.Int64N(int64(s.HighWatermark-s.LogStart)))
}

func (p *Partition) compareReads(replica, untiered log) error {
	rnd := p.checker.rnd
	opts := partition.ReadOptions{
		MaxBytes: rnd.IntN(1500), ReadCommitted: rnd.IntN(2) == 0, WithAppendTimes: rnd.IntN(2) == 0,
	}
	// A read that only skips offsets adds a marker, so its batches would depend on where it ends.
	opts.WithTransactionMarkers = !opts.ReadCommitted && rnd.IntN(2) == 0

	from := p.randomOffset()
	for range readsPerComparison {
		got, err := replica.read(from, opts)
		if err != nil {
			return fmt.Errorf("read from offset %d: %w", from, err)
		}

		want, err := untiered.readUpTo(from, got.Next, opts)
		if err != nil {
			return fmt.Errorf("read the untiered copy from offset %d: %w", from, err)
		}

		if !slices.EqualFunc(got.Batches, want.Batches, bytes.Equal) || got.Next != want.Next ||
			got.LogStart != want.LogStart || got.LastStable != want.LastStable ||
			got.HighWatermark != want.HighWatermark {
			return fmt.Errorf("a read from offset %d with %+v returns %s, want %s, with the same bytes",
				from, opts, describeChunk(&got), describeChunk(&want))
		}
		from = got.Next
	}
	return nil
}

// readUpTo reads one batch at a time until it reaches end, but makes at least one read.
func (l log) readUpTo(from, end raftcore.Offset, opts partition.ReadOptions) (partition.Chunk, error) {
	opts.MaxBytes = 0
	var batches [][]byte
	for {
		c, err := l.read(from, opts)
		if err != nil {
			return c, err
		}

		// A read skips any number of omitted batches before it adds one, so it can pass end.
		if c.Next > end && end > from {
			return l.cutAt(c, batches, end)
		}

		batches = append(batches, c.Batches...)
		if c.Next == from || c.Next >= end {
			c.Batches = batches
			return c, nil
		}
		from = c.Next
	}
}

// cutAt appends the batches of c that start before end to the earlier ones.
func (log) cutAt(c partition.Chunk, earlier [][]byte, end raftcore.Offset) (partition.Chunk, error) {
	for _, batch := range c.Batches {
		info, err := recordbatch.ParseStoredHeader(batch)
		if err != nil {
			return c, err
		}
		if raftcore.Offset(info.BaseOffset) < end {
			earlier = append(earlier, batch)
		}
	}

	c.Batches, c.Next = earlier, end
	return c, nil
}

func describeChunk(c *partition.Chunk) string {
	return fmt.Sprintf("%d batches up to %d in a log of [%d, %d) that is stable up to %d",
		len(c.Batches), c.Next, c.LogStart, c.HighWatermark, c.LastStable)
}

func (p *Partition) compareSearches(replica, untiered log) error {
	rnd := p.checker.rnd
	appendMillis, _, err := partition.AppendTimeAtOffset(untiered.view, nil, untiered.entries, p.randomOffset())
	if err != nil {
		return err
	}

	latest, _, err := partition.FindMaxTimestamp(untiered.view, nil, untiered.entries, nil)
	if err != nil {
		return err
	}

	appendMillis += rnd.Int64N(3) - 1
	timestamp := max(0, latest.TimeMillis+1-rnd.Int64N(2<<rnd.IntN(12)))
	term := 1 + rnd.Uint64N(p.untiered.entries[len(p.untiered.entries)-1].term)

	got, err := replica.describeSearches(appendMillis, timestamp, term)
	if err != nil {
		return err
	}

	want, err := untiered.describeSearches(appendMillis, timestamp, term)
	if err == nil && got != want {
		return fmt.Errorf("the searches for append time %d, timestamp %d and term %d return %s, want %s",
			appendMillis, timestamp, term, got, want)
	}
	return err
}

func (l log) describeSearches(appendMillis, timestamp int64, term uint64) (string, error) {
	byAppendTime, appendErr := partition.OffsetAtAppendTime(l.view, l.prefix, l.entries, l.sections, appendMillis)
	byTimestamp, isFound, timestampErr := partition.FindByTimestamp(l.view, l.prefix, l.entries, l.sections, timestamp)
	latest, hasLatest, latestErr := partition.FindMaxTimestamp(l.view, l.prefix, l.entries, l.sections)
	epoch, epochEnd, epochErr := partition.LeaderEpochEndOffset(l.view, l.prefix, l.entries, term)

	return fmt.Sprint(byAppendTime, byTimestamp, isFound, latest, hasLatest, epoch, epochEnd),
		cmp.Or(appendErr, timestampErr, latestErr, epochErr)
}
