package actors

import (
	"cmp"
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// commitBytesMax is a quarter of the store's 64 MiB memtable.
	commitBytesMax = 16 << 20
	// writesTakenMax is how many writes are looked at before a commit: all that wait, unless somebody adds to them faster
	// than they are counted.
	writesTakenMax = 1 << 18
)

// LogWriterConfig says what a LogWriter works with.
type LogWriterConfig struct {
	Log    Log
	Sender Sender
	// OnFailure is told, once, why the log cannot be written any more. The node must end: nothing is
	// acknowledged from then on.
	OnFailure func(error)
	// CommitBytesMax bounds one commit, unless a single write is larger; 0 = 16 MiB. More shares an fsync among more
	// writes, and takes a larger part of the store's memory at once.
	CommitBytesMax int
	// TurnMessagesMax bounds how many writes are taken before a commit; 0 = 262,144, which is all that wait.
	TurnMessagesMax int
	Counters        *Counters
	// Backlog is told how long writes wait; nil = nobody asks.
	Backlog *Backlog
	// Tracing observes; its zero value does not.
	Tracing Tracing
	// Gate is raised with what is stored; nil = the store's version is nobody's business.
	Gate *Gate
}

// LogWriter is the actor that owns the disk's write side. It puts all writes that wait, of all groups, into one batch,
// commits it with one fsync when any of them needs it, and only then releases what waited for it: answers
// to peers, then storage responses to the replicas. The next batch forms while the fsync runs.
//
// If they are too large for one batch, terms and votes go first: a second of records may wait, and nobody waits that long
// for a vote.
//
// Invariant: the writes of a group are committed in the order of arrival, which is Ready order.
// Invariant: after the first failure nothing is committed or released; there is no second try, since a
// failed fsync may have thrown away the pages that it was asked to keep.
type LogWriter struct {
	cfg    LogWriterConfig
	out    outlet
	queue  []*Write
	left   int // of queue, by the commit before
	bytes  int // in queue
	batch  store.Batch
	failed bool
}

// LogWriterProps returns the Props with which a LogWriter is spawned.
func LogWriterProps(cfg LogWriterConfig, opts ...actor.PropsOption) *actor.Props {
	cfg.CommitBytesMax = cmp.Or(cfg.CommitBytesMax, commitBytesMax)
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox {
		b := newDrainMailbox(cmp.Or(cfg.TurnMessagesMax, writesTakenMax))
		b.posted = func(m any) {
			if w, ok := m.(*Write); ok {
				cfg.Counters.queued(w, 1)
				w.since = cfg.Backlog.given()
			}
		}
		return b
	}))
	out := outlet{cfg.Sender, cfg.Tracing, cfg.Counters}
	return actor.PropsFromProducer(func() actor.Actor { return &LogWriter{cfg: cfg, out: out} }, opts...)
}

// Receive is part of actor.Actor.
func (l *LogWriter) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *Write:
		if len(l.queue) == l.left {
			l.cfg.Backlog.begun(m.since)
		}
		l.queue = append(l.queue, m)
		l.bytes += m.Batch.Bytes()
	case drained:
		l.flush(ctx)
	}
}

// flush makes one commit. Writes that are left over go on in the next turn, with those that have come meanwhile.
func (l *LogWriter) flush(ctx actor.Context) {
	if l.failed || len(l.queue) == 0 {
		clear(l.queue)
		l.queue, l.left = l.queue[:0], 0
		return
	}
	if l.bytes > l.cfg.CommitBytesMax {
		votesFirst(l.queue)
	}
	n := l.fill(l.queue)
	if err := l.commit(l.queue[:n]); err != nil {
		l.failed = true
		l.cfg.Counters.WriteFailures.Add(1)
		l.cfg.OnFailure(err)
		return
	}
	l.release(ctx, l.queue[:n])
	l.left = copy(l.queue, l.queue[n:])
	clear(l.queue[l.left:])
	l.queue = l.queue[:l.left]
	l.cfg.Backlog.finished(n)
	if l.left > 0 {
		ctx.Send(ctx.Self(), flush{})
	}
}

// votesFirst puts terms and votes before what other groups write. Each group's own writes keep their order.
func votesFirst(ws []*Write) {
	records := make(map[*actor.PID]bool)
	var later []*Write
	n := 0
	for _, w := range ws {
		if w.vote && !records[w.To] {
			ws[n] = w
			n++
			continue
		}
		records[w.To] = true
		later = append(later, w)
	}
	copy(ws[n:], later)
}

// fill puts as many writes into the batch as one commit may hold, at least one.
func (l *LogWriter) fill(ws []*Write) int {
	l.batch.Reset()
	for i, w := range ws {
		if i > 0 && l.batch.Bytes()+w.Batch.Bytes() > l.cfg.CommitBytesMax {
			return i
		}
		l.batch.Merge(w.Batch)
	}
	return len(ws)
}

// commit never lets a panic of the store reach the supervisor, which would only stop this actor: a log that
// panics has failed.
func (l *LogWriter) commit(ws []*Write) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic while writing the Raft log: %v", reason)
		}
	}()
	sync, appends, entries := false, uint64(0), 0
	var fsync *trace.Span
	for _, w := range ws {
		if w.traced != nil {
			fsync = l.beginFsync(fsync, w.traced)
		}
		if entries += w.entries; w.Sync {
			sync = true
			appends++
		}
	}
	c := l.cfg.Counters
	began, beganMillis := c.now(), l.cfg.Backlog.clock()
	if err := l.commitBatch(sync); err != nil {
		return err
	}
	l.cfg.Backlog.wrote(l.batch.Bytes(), beganMillis)
	if fsync != nil {
		endFsync(fsync, ws, appends)
	}
	c.Commits.Add(1)
	c.CommitBytes.Observe(l.batch.Bytes())
	if sync {
		c.since(&c.Sync, began)
		c.Syncs.Add(1)
		c.SyncedAppends.Add(appends)
		c.SyncEntries.Observe(entries)
	}
	return nil
}

// commitBatch raises the store's format before, and with, the first batch that requires a later one.
func (l *LogWriter) commitBatch(sync bool) error {
	v := l.batch.Requires()
	if v <= l.cfg.Gate.Version() {
		return l.cfg.Log.Commit(&l.batch, sync)
	}
	if err := l.cfg.Gate.closeTo(v); err != nil {
		return fmt.Errorf("cannot record in the data directory that it requires cluster version %d: %w", v, err)
	}
	store.PutFormat(&l.batch, v)
	if err := l.cfg.Log.Commit(&l.batch, true); err != nil {
		return err
	}
	l.cfg.Gate.opened(v)
	return nil
}

// release lets go of what waited for these writes, and of the answers behind them that had nothing to store.
func (l *LogWriter) release(ctx actor.Context, ws []*Write) {
	for _, w := range ws {
		l.cfg.Counters.queued(w, -1)
		l.bytes -= w.Batch.Bytes()
		l.out.release(ctx, w)
		if w.answers == nil {
			continue
		}
		for a := w.answers.next(w); a != nil; a = w.answers.next(w) {
			l.out.release(ctx, a)
		}
	}
}
