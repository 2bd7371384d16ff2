package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
)

// catchUpTimeout limits how long a read waits for existing records to reach the local replica.
const catchUpTimeout = 5 * time.Second

// Reader is the fetch path. Every record that a client reads comes from [reading.chunk], whichever
// protocol it leaves by.
type Reader struct {
	*deps
	waitIDs atomic.Uint64
}

// readPatience is how many election timeouts a reader stays with a replica that has no leader.
const readPatience = 10

// reading is one Read call on a replica of this node. Each chunk comes from a view of its own, which is closed
// before the chunk is sent: a slow client holds no snapshot of the store.
type reading struct {
	s         *Reader
	out       ReadSink
	ctx       context.Context
	h         *dispatch.Hosted
	topic     *metav1.Topic
	partition uint32
	next, end raftcore.Offset // end -1: follows
	bytesMax  int
	inflates  bool   // the client can: it gets batches as they are stored
	times     bool   // the client wants to know when batches were stored
	member    string // of a consumer group; "" = none
	expected  int    // bytes of the next chunk, as the quota has them: those of the last one
	// known is what the leader said exists. Below it a replica that has nothing to read is behind, above it
	// there may be nothing yet.
	known raftcore.Offset
}

// Records are batches of a partition, in memory that is lent: who does not need them any more may release it.
type Records struct {
	partition.Chunk
	outgoing.Memory
}

// chunk reads what is there at the next offset; nothing when it is not here yet.
func (r *reading) chunk() (c Records, err error) {
	began := time.Now()
	err = r.view(func(v store.View, prefix []byte, generation uint64) (err error) {
		source := r.source(c.Memory.View(v), generation)
		c.Chunk, err = partition.Read(v, prefix, source, r.next, partition.Room{Bytes: r.s.cfg.Quotas.AtOnce(r.ctx, access.Reads, r.bytesMax), Expect: c.Memory.Expect, Times: r.times})
		return err
	})
	var out *partition.OutOfRangeError
	if errors.As(err, &out) && out.Offset > out.HighWatermark {
		return Records{}, nil
	}
	if err != nil {
		return Records{}, err
	}
	if err := r.trim(&c.Chunk); err != nil {
		return Records{}, err
	}
	for _, b := range c.Batches {
		r.s.cfg.Counters.ReadBytes.Add(uint64(len(b)))
	}
	r.s.cfg.Counters.ReadBatches.Add(uint64(len(c.Batches)))
	if len(c.Batches) > 0 {
		r.s.cfg.Counters.Read.Observe(time.Since(began).Nanoseconds())
	}
	return c, nil
}

// trim drops the batches that begin at the end or after it.
func (r *reading) trim(c *partition.Chunk) error {
	for r.end >= 0 && len(c.Batches) > 1 {
		last := c.Batches[len(c.Batches)-1]
		info, err := recordbatch.ParseHeader(last)
		if err != nil {
			return errors.Join(partition.ErrCorrupt, err)
		}
		if raftcore.Offset(info.BaseOffset) < r.end {
			return nil
		}
		c.Batches, c.Next = c.Batches[:len(c.Batches)-1], raftcore.Offset(info.BaseOffset)
	}
	return nil
}

// view calls f with an image of the store.
func (r *reading) view(f func(v store.View, prefix []byte, generation uint64) error) error {
	v, err := r.s.core.View()
	if err != nil {
		return err
	}
	generation, err := store.CurrentGeneration(v, r.h.Group)
	if err == nil {
		err = f(v, store.MachinePrefix(r.h.Group, generation), generation)
	}
	if damage := store.Damage(r.h.Group, err); damage != nil {
		r.s.core.Dispatch(dispatch.Routed{Group: r.h.Group, Msg: &actors.Damaged{Err: damage}})
		err = damage
	}
	return errors.Join(err, v.Close())
}

// entries calls f with an image of the store, and the entries in it.
func (r *reading) entries(f func(v store.View, prefix []byte, src partition.Source) error) error {
	return r.view(func(v store.View, prefix []byte, generation uint64) error {
		return f(v, prefix, r.source(v, generation))
	})
}

// inflated is entries for who may have to unpack batches.
func (r *reading) inflated(f func(v store.View, prefix []byte, src partition.Source) error) error {
	inflating <- struct{}{}
	defer func() { <-inflating }()
	return r.entries(f)
}

func (r *reading) source(v store.View, generation uint64) partition.Source {
	return func(i raftcore.Index) (raftcore.Position, []byte, error) {
		return store.EntryData(v, r.h.Group, generation, i)
	}
}

func (r *reading) bounds() (b bounds, err error) {
	err = r.view(func(v store.View, prefix []byte, _ uint64) (err error) {
		b.start, b.high, err = partition.ReadBounds(v, prefix)
		return err
	})
	return b, err
}

func (r *reading) offsetAt(millis int64) (o raftcore.Offset, err error) {
	err = r.view(func(v store.View, prefix []byte, _ uint64) (err error) {
		o, err = partition.OffsetAt(v, prefix, millis)
		return err
	})
	return o, err
}

// awaitReadable waits until a view has the record at an offset, or actors.AllApplied. A replica that is behind, or stays without a
// leader, is given up: another one may serve.
func (r *reading) awaitReadable(o raftcore.Offset) error {
	id, reply := r.s.waitIDs.Add(1), make(chan error, 1)
	r.s.core.Dispatch(dispatch.Routed{Group: r.h.Group, Msg: &actors.WaitReadable{ID: id, Offset: o, Reply: reply}})
	began, led := time.Now(), time.Now()
	look := time.NewTicker(flow.SweepInterval)
	defer look.Stop()
	for {
		select {
		case err := <-reply:
			return err
		case <-r.ctx.Done():
			r.s.core.Dispatch(dispatch.Routed{Group: r.h.Group, Msg: &actors.CancelWait{ID: id}})
			return r.ctx.Err()
		case now := <-look.C:
			st := r.h.Board.Load()
			if st.Leader != 0 {
				led = now
			}
			if err := r.giveUp(o, st, now.Sub(began), now.Sub(led)); err != nil {
				r.s.core.Dispatch(dispatch.Routed{Group: r.h.Group, Msg: &actors.CancelWait{ID: id}})
				return err
			}
		}
	}
}

func (r *reading) giveUp(o raftcore.Offset, st *actors.Status, waited, leaderless time.Duration) error {
	switch {
	case st.Failure != "":
		return reason.Errorf(reason.ReplicaFailed, "the replica of Raft group %d on node %d has failed: %s", r.h.Group, r.s.core.Node(), st.Failure)
	case o < r.known && waited > catchUpTimeout:
		return reason.Errorf(reason.NoLeader, "the replica on node %d is lagging: its high watermark is %d, but the read needs offset %d", r.s.core.Node(), st.HighWatermark, o)
	case leaderless > readPatience*r.s.cfg.ElectionTimeout:
		return reason.Errorf(reason.NoLeader, "cannot read from the replica on node %d: the partition has no leader", r.s.core.Node())
	}
	return nil
}
