package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// SendSnapshot sends s to a node, on a connection of its own, so that it delays nothing else, and no faster than
// Config allows. It never blocks, and calls s.Ended exactly once: at once when the node is unknown, or when as many
// snapshots as may be are on their way.
func (t *Transport) SendSnapshot(to uint64, s SnapshotSource) {
	if err := t.startSending(to, s); err != nil {
		t.counters.SnapshotsRefused.Add(1)
		s.Ended(nil, err)
	}
}

func (t *Transport) startSending(to uint64, s SnapshotSource) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, se := (*t.peers.Load())[to], t.session.Load()
	switch {
	case t.closed || se == nil:
		return ErrClosed
	case p == nil:
		return fmt.Errorf("%w: cannot send a snapshot to node %d", ErrUnknownNode, to)
	case len(t.snapshotsOut) >= t.cfg.SnapshotsMax && !t.displace(to):
		return fmt.Errorf("%w: %d snapshots are already being sent", ErrTooManySnapshots, len(t.snapshotsOut))
	}
	o := &outgoingSnapshot{t: t, node: to, addr: p.addr, source: s, course: newCourse(s, se.header)}
	o.ctx, o.cancel = context.WithCancelCause(t.ctx)
	t.snapshotsOut = append(t.snapshotsOut, o)
	t.running.Go(o.run)
	return nil
}

// displace gives up a snapshot on which nothing moves for one to another node, and says whether there was one: a few nodes
// whose disks have stalled would keep all others from theirs. One to the same node would only hold the place anew. t.mu is held.
func (t *Transport) displace(to uint64) bool {
	i := slices.IndexFunc(t.snapshotsOut, func(o *outgoingSnapshot) bool { return o.node != to && o.still.Load() })
	if i < 0 {
		return false
	}
	t.snapshotsOut[i].cancel(ErrSnapshotStalled)
	t.snapshotsOut = slices.Delete(t.snapshotsOut, i, i+1)
	return true
}

// outgoingSnapshot is one snapshot on its way: stream after stream until there is an answer.
type outgoingSnapshot struct {
	t      *Transport
	node   uint64
	addr   string
	source SnapshotSource
	course *course
	ctx    context.Context
	cancel context.CancelCauseFunc
	// still says that nothing has moved for a while, resting when that is.
	still   atomic.Bool
	resting *time.Timer
}

func (o *outgoingSnapshot) run() {
	o.t.counters.SnapshotsSent.Add(1)
	o.resting = time.AfterFunc(o.patience(), func() { o.still.Store(true) })
	resp, err := o.send()
	o.resting.Stop()
	o.cancel(nil)
	o.t.mu.Lock()
	o.t.snapshotsOut = slices.DeleteFunc(o.t.snapshotsOut, func(other *outgoingSnapshot) bool { return other == o })
	o.t.mu.Unlock()
	if err != nil {
		o.t.counters.SnapshotsBroken.Add(1)
	}
	o.source.Ended(resp, err)
}

func (o *outgoingSnapshot) patience() time.Duration {
	return o.t.cfg.SnapshotStallTimeout / snapshotPatiences
}

// moved takes note that a chunk got away.
func (o *outgoingSnapshot) moved() {
	o.t.counters.SnapshotChunksSent.Add(1)
	o.resting.Reset(o.patience())
	o.still.Store(false)
}

func (o *outgoingSnapshot) send() (*raftv1.InstallSnapshotResponse, error) {
	if err := o.course.open(); err != nil {
		return nil, err
	}
	conn, err := dial.Node(o.addr, o.t.dialOptions(o.node)...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // it reports only that it was closed before
	for {
		resp, err := o.stream(raftv1.NewRaftServiceClient(conn))
		var over bool
		if err == nil {
			over, err = o.course.answered(resp)
		} else {
			resp = nil
			o.t.cfg.Logger.Debug("snapshot stream interrupted", "peer", o.node, "group", o.course.base.GetHeader().GetGroupId(), "at", o.course.at(), "err", err)
			over, err = o.course.broke(err)
		}
		if over {
			return resp, err
		}
		o.t.counters.SnapshotStreamsResumed.Add(1)
		if !o.pause() {
			return nil, o.ended()
		}
	}
}

// stream sends requests until the last, an answer or an error. Each must get away in time.
func (o *outgoingSnapshot) stream(client raftv1.RaftServiceClient) (*raftv1.InstallSnapshotResponse, error) {
	ctx, cancel := context.WithCancelCause(o.ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(o.t.cfg.SnapshotStallTimeout, func() { cancel(ErrSnapshotStalled) })
	defer stalled.Stop()
	stream, err := client.InstallSnapshot(o.traced(ctx))
	if err != nil {
		return nil, because(ctx, err)
	}
	for last := false; !last; {
		var req *raftv1.InstallSnapshotRequest
		if req, last, err = o.course.request(); err != nil {
			return nil, err
		}
		if err := o.t.paceOut.Wait(ctx, len(req.GetData())); err != nil {
			return nil, err
		}
		if err := stream.Send(req); errors.Is(err, io.EOF) {
			break // it has been answered, or has broken: receiving tells
		} else if err != nil {
			return nil, because(ctx, err)
		}
		o.moved()
		stalled.Reset(o.t.cfg.SnapshotStallTimeout)
	}
	resp, err := stream.CloseAndRecv()
	if err != nil {
		return nil, because(ctx, err)
	}
	return resp, nil
}

// traced adds the context of a sampled snapshot to a call, as W3C has it.
func (o *outgoingSnapshot) traced(ctx context.Context) context.Context {
	if s, ok := o.source.(interface{ Traceparent() string }); ok && s.Traceparent() != "" {
		return metadata.AppendToOutgoingContext(ctx, "traceparent", s.Traceparent())
	}
	return ctx
}

// pause waits between two streams, and says whether to go on.
func (o *outgoingSnapshot) pause() bool {
	timer := time.NewTimer(backoffDelay(o.course.setbacks-1, backoffMax, o.t.cfg.Rand))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-o.ctx.Done():
		return false
	}
}

// ended says why there is no further stream.
func (o *outgoingSnapshot) ended() error {
	if o.t.ctx.Err() != nil {
		return ErrClosed
	}
	return context.Cause(o.ctx)
}
