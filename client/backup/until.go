package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// storedAt is the second in which a leader stored a batch; false where an earlier build made the segment, or a node of one was asked.
func storedAt(i recordbatch.Info) (time.Time, bool) { return client.StoredAt(i.LeaderEpoch) }

// until returns the backup with what the cluster had stored before a moment. Topics and their settings, users and rules are those of the
// last point before it, with what was new by the next one: so what was deleted or changed later on is as it was. Consumer groups go on where
// they were at that next point, which is with the first record that they have not read, or with the first that will come.
func (a *archive) until(ctx context.Context, t time.Time) (view *Manifest, notes []string, err error) {
	m := a.manifest
	before, after := (*Manifest)(nil), m
	if len(m.Points) > 0 {
		next := slices.IndexFunc(m.Points, func(p Point) bool { return !p.Ended.Before(t) })
		switch {
		case next < 0:
			before, after = m.Latest(), nil
		case next == 0:
			after = m.At(&m.Points[0])
		default:
			before, after = m.At(&m.Points[next-1]), m.At(&m.Points[next])
		}
	} else if m.Ended.Before(t) {
		before, after = m, nil
	}
	if after == nil { // all that is there was stored before
		return before, []string{fmt.Sprintf("the last backup (%s) is older than the requested time (%s), so records written after that backup cannot be restored", before.Ended.Format(time.RFC3339), t.UTC().Format(time.RFC3339))}, nil
	}
	u := &cutting{archive: a, at: t, unsure: map[string]bool{}}
	view, err = u.between(ctx, before, after)
	if len(u.unsure) > 0 {
		notes = append(notes, fmt.Sprintf("the backup has no append times for these topics, so the restore compared the requested time with the record timestamps instead: %s", some(sortedKeys(u.unsure))))
	}
	return view, notes, err
}

// cutting finds where partitions end at a moment.
type cutting struct {
	*archive
	at time.Time

	mu     sync.Mutex
	unsure map[string]bool // topics of which the records' own times were taken
}

// between joins the points before and after the moment; before may be nil.
func (u *cutting) between(ctx context.Context, before, after *Manifest) (*Manifest, error) {
	base := cmp.Or(before, after)
	view := &Manifest{Format: base.Format, Version: base.Version, ID: base.ID, Cluster: base.Cluster, Began: base.Began, Ended: u.at, Access: base.Access, Topics: slices.Clone(after.Topics)}
	known := map[uint64]bool{}
	if before != nil {
		for _, t := range before.Topics {
			known[t.ID] = true
			i, ok := view.search(t.ID)
			if !ok {
				view.Topics = slices.Insert(view.Topics, i, t)
				continue
			}
			t.Partitions = u.joined(&t, &view.Topics[i])
			view.Topics[i] = t // with its settings
		}
	}
	if err := u.cutAll(ctx, view); err != nil {
		return nil, err
	}
	// What was made after the moment has nothing from before it.
	view.Topics = slices.DeleteFunc(view.Topics, func(t Topic) bool { return before != nil && !known[t.ID] && t.Records() == 0 })
	view.Topics = oneOfEachName(view.Topics)
	return view, nil
}

// joined returns a topic's partitions with all that both points have, as long as nothing is missing between them.
func (u *cutting) joined(before, after *Topic) []Partition {
	all := slices.Clone(after.Partitions)
	of, ok := u.manifest.topicOf(before.ID)
	for i := range min(len(before.Partitions), len(all)) {
		was, is := &before.Partitions[i], &all[i]
		if ok && was.Start < is.Start && of.Partitions[i].unbrokenTo(is.End) <= was.Start {
			positions := is.Positions
			*is = of.Partitions[i].cut(was.Start, is.End)
			is.Positions = positions
		}
	}
	return all
}

// oneOfEachName leaves, of topics that had the same name one after the other, the last one that has records.
func oneOfEachName(topics []Topic) []Topic {
	last := map[string]uint64{}
	for i := range topics {
		if t := &topics[i]; last[t.Name] == 0 || t.Records() > 0 {
			last[t.Name] = t.ID
		}
	}
	return slices.DeleteFunc(topics, func(t Topic) bool { return last[t.Name] != t.ID })
}

func (u *cutting) cutAll(ctx context.Context, view *Manifest) error {
	type one struct {
		topic *Topic
		part  *Partition
	}
	var todo []one
	for i := range view.Topics {
		t := &view.Topics[i]
		t.Partitions = slices.Clone(t.Partitions)
		for j := range t.Partitions {
			todo = append(todo, one{t, &t.Partitions[j]})
		}
	}
	u.progress.begin("finding the offset to restore each partition up to", 0, len(todo))
	return each(ctx, partitionsAtOnce, len(todo), func(ctx context.Context, i int) error {
		defer u.progress.partitionDone()
		p := todo[i].part
		end, err := u.endOf(ctx, todo[i].topic, p)
		if err != nil {
			return err
		}
		positions := slices.Clone(p.Positions)
		*p = p.cut(p.Start, end)
		for j := range positions {
			positions[j].Offset = min(positions[j].Offset, end)
		}
		p.Positions = positions
		return nil
	})
}

// endOf returns the offset of the first record that was stored at the moment or later. Leaders store in the order of time: so the first batches
// of segments tell in which one to look.
func (u *cutting) endOf(ctx context.Context, t *Topic, p *Partition) (int64, error) {
	var failed error
	first := func(i int) (time.Time, bool) {
		s := *p
		s.Segments = p.Segments[i : i+1]
		src := u.source(t, &s)
		_, info, err := src.batch(ctx)
		failed = errors.Join(failed, err, src.close())
		return storedAt(info)
	}
	n := len(p.Segments)
	timed := sort.Search(n, func(i int) bool { _, ok := first(i); return ok })
	late := timed + sort.Search(n-timed, func(i int) bool { at, _ := first(timed + i); return !at.Before(u.at) })
	if failed != nil {
		return 0, failed
	}
	look := *p // in what may have both
	if late > timed {
		look.Segments = p.Segments[late-1 : late]
	} else {
		look.Segments = p.Segments[:late]
	}
	end, found, err := u.scan(ctx, t, &look)
	switch {
	case err != nil || found:
		return end, err
	case late < n:
		return max(p.Segments[late].Start, p.Start), nil
	}
	return p.End, nil
}

// scan reads a partition up to the first record from the moment on.
func (u *cutting) scan(ctx context.Context, t *Topic, p *Partition) (end int64, found bool, err error) {
	src := u.source(t, p)
	for {
		b, info, err := src.batch(ctx)
		if errors.Is(err, io.EOF) {
			return 0, false, nil
		}
		if err != nil {
			return 0, false, errors.Join(err, src.close())
		}
		if at, ok := storedAt(info); ok {
			found, end = !at.Before(u.at), info.BaseOffset
		} else if end, found, err = u.byOwnTime(t, b); err != nil {
			return 0, false, errors.Join(err, src.close())
		}
		if found {
			return end, true, src.close()
		}
	}
}

// byOwnTime looks for a record whose client says that it is of the moment or later.
func (u *cutting) byOwnTime(t *Topic, batch []byte) (end int64, found bool, err error) {
	u.mu.Lock()
	u.unsure[t.Name] = true
	u.mu.Unlock()
	records, err := decode(batch)
	if err != nil {
		return 0, false, damaged(t.Name, "%v", err)
	}
	i := slices.IndexFunc(records, func(r recordbatch.Record) bool { return r.TimestampMillis >= u.at.UnixMilli() })
	if i < 0 {
		return 0, false, nil
	}
	return records[i].Offset, true, nil
}
