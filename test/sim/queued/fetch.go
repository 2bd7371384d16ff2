package queued

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// workLoop never stops, so that the Raft groups must quiesce despite empty fetches.
func (w *Workload) workLoop(t target, kind workerKind) {
	w.runOnReplica(w.Leader(t.group), t, func(r replica) { r.reserve(kind, nil) })
	w.afterUpTo(400*time.Millisecond, func() { w.workLoop(t, kind) })
}

// reserve starts a fetch. paced is nil unless the worker slows down.
func (r replica) reserve(kind workerKind, paced *pacedWorker) {
	if r.isDraining {
		kind = ordinary
	}

	request := &share.Reserve{
		Owner:           share.Owner(r.newID()),
		RecordsMax:      r.rnd.Int64N(9),
		HasOtherRecords: r.rnd.IntN(8) == 0,
		HasReceipts:     !r.closesOnPoison && kind != prefetching && r.rnd.IntN(2) == 0,
		PrefersNew:      kind == broken || r.rnd.IntN(8) == 0,
	}
	if paced != nil {
		request.PrefersNew = paced.slowdown.IsActive()
	}

	check := r.startPickCheck()
	request.Reply = func(res share.Reservation, err error) {
		isServed := r.receive(request, err)
		if isServed && len(res.Deliveries) > 0 {
			check.run(request, &res)
			r.runOn(r.node, func(Node) { r.readAndSettle(request, res, kind, paced) })
		}
	}
	r.send(request)
}

func (r replica) readAndSettle(reserve *share.Reserve, res share.Reservation, kind workerKind, paced *pacedWorker) {
	c := r.collect(res.Deliveries)
	for _, empty := range c.Empty {
		r.inEpochOf(res.Ticket).recordHold(empty)
	}
	r.inEpochOf(res.Ticket).recordHold(c.Unreadable)
	r.countIf(len(c.Empty) > 0, EmptyOffsetsFound)
	r.countIf(len(c.Empty) == 0 && len(c.Sent) > 0 && c.Sent[0].End < res.Deliveries[0].End, FetchCutShort)

	request := res.NewSettle(c.Findings, nil)
	request.Reply = func(err error) {
		isLocked := r.receive(request, err)
		if !isLocked {
			return
		}

		f := &fetch{
			replica:      r.inEpochOf(res.Ticket),
			owner:        reserve.Owner,
			ticket:       res.Ticket,
			usesReceipts: reserve.HasReceipts,
			recoveryThen: r.recovery,
		}

		f.recordDeliveries(c)
		f.checkSize(reserve)
		f.checkFailingWorker(reserve)
		f.work(kind)
		if paced != nil && len(f.deliveries) > 0 {
			paced.recordFailures(len(f.deliveries), r.NowMillis())
		}
	}
	r.runOn(r.node, func(Node) { r.send(request) })
}

// collect reads offsets with a byte limit that often excludes some of them.
func (r replica) collect(wanted []share.Delivery) share.Collected {
	src := share.Source{Read: r.read, Inflate: recordbatch.Inflate, AlwaysInflate: r.rnd.IntN(2) == 0}
	c, err := share.Collect(src, wanted, 1+r.rnd.IntN(600))
	if _, isRemote := errors.AsType[*partition.RemoteError](err); err != nil && !isRemote {
		r.failf("a read fails", "%v: %v", wanted, err)
	}
	return c
}

// read implements share.Source.Read.
func (r replica) read(from raftcore.Offset, bytesMax int) ([][]byte, raftcore.Offset, error) {
	chunk := partition.Chunk{Next: from}
	opts := partition.ReadOptions{MaxBytes: bytesMax, ReadCommitted: r.subscription.Settings.ReadCommitted}
	opts.RemoteSections = r.SectionsWithFaults()
	err := withStore(r.node, r.group, func(s storedPartition) (err error) {
		chunk, err = partition.Read(s.view, s.prefix, s.entries, from, opts)
		return err
	})

	if errors.Is(err, partition.ErrOutOfRange) {
		return nil, from, nil
	}
	return chunk.Batches, chunk.Next, err
}

// storedPartition is a consistent view of one replica's data.
type storedPartition struct {
	view    store.View
	prefix  []byte
	entries partition.EntrySource
}

// withStore calls f, unless node n has deleted its replica of g.
func withStore(n Node, g raftcore.GroupID, f func(storedPartition) error) (err error) {
	v, err := n.View()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	generation, err := store.CurrentKeyGeneration(v, g)
	if errors.Is(err, store.ErrReplicaDeleted) {
		return nil
	}
	if err != nil {
		return err
	}

	entries := partition.NewEntrySource(v, g, generation)
	return f(storedPartition{v, store.StateMachineKeyPrefix(g, generation), entries})
}
