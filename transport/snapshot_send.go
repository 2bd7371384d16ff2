package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// SendSnapshot sends the snapshot s to the given node, within Config.SnapshotBytesPerSecond. It
// uses a dedicated connection so that the snapshot does not delay other messages. It never blocks,
// and calls s.Ended exactly once. If the node is unknown or too many snapshots are being sent, it
// calls s.Ended before it returns.
func (t *Transport) SendSnapshot(to uint64, s SnapshotSource) {
	if err := t.startSnapshotSend(to, s); err != nil {
		t.counters.SnapshotsRefused.Add(1)
		s.Ended(nil, err)
	}
}

func (t *Transport) startSnapshotSend(to uint64, s SnapshotSource) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := (*t.peers.Load())[to]
	se := t.localNode.Load()
	switch {
	case t.closed || se == nil:
		return ErrClosed
	case p == nil:
		return fmt.Errorf("%w: cannot send a snapshot to node %d", ErrUnknownNode, to)
	case len(t.outgoingSnapshots) >= t.cfg.ConcurrentSnapshotsMax && !t.evictIdleSnapshot(to):
		return fmt.Errorf("%w: %d snapshots are already being sent", ErrTooManySnapshots, len(t.outgoingSnapshots))
	}

	o := &outgoingSnapshot{t: t, toNodeID: to, addr: p.addr, source: s, transfer: newSnapshotTransfer(s, se.header)}
	o.ctx, o.cancel = context.WithCancelCause(t.ctx)
	t.outgoingSnapshots = append(t.outgoingSnapshots, o)
	t.goroutines.Go(o.run)
	return nil
}

// evictIdleSnapshot cancels an idle snapshot transfer to make space for a new one, and reports
// whether it found one. Without eviction, a few nodes with stalled disks could block the snapshots
// for all other nodes.
//
// The parameter is the destination node of the new snapshot. Transfers to that node are not
// canceled, because the new transfer would stall too. t.mu must be held.
func (t *Transport) evictIdleSnapshot(to uint64) bool {
	i := slices.IndexFunc(t.outgoingSnapshots, func(o *outgoingSnapshot) bool {
		return o.toNodeID != to && o.idle.Load()
	})
	if i < 0 {
		return false
	}

	t.outgoingSnapshots[i].cancel(ErrSnapshotStalled)
	t.outgoingSnapshots = slices.Delete(t.outgoingSnapshots, i, i+1)
	return true
}

// outgoingSnapshot sends one snapshot, and retries on new streams until the transfer is over.
type outgoingSnapshot struct {
	t        *Transport
	toNodeID uint64
	addr     string
	source   SnapshotSource
	transfer *snapshotTransfer
	ctx      context.Context
	cancel   context.CancelCauseFunc
	// idle is true if no snapshot chunk has been sent for the duration of idleTimeout(). idleTimer
	// sets it.
	idle      atomic.Bool
	idleTimer *time.Timer
}

func (o *outgoingSnapshot) run() {
	o.t.counters.SnapshotsSent.Add(1)
	o.idleTimer = time.AfterFunc(o.idleTimeout(), func() { o.idle.Store(true) })
	resp, err := o.send()
	o.idleTimer.Stop()
	o.cancel(nil)
	o.t.mu.Lock()
	o.t.outgoingSnapshots = slices.DeleteFunc(o.t.outgoingSnapshots, func(other *outgoingSnapshot) bool {
		return other == o
	})
	o.t.mu.Unlock()

	if err != nil {
		o.t.counters.SnapshotsInterrupted.Add(1)
	}
	o.source.Ended(resp, err)
}

func (o *outgoingSnapshot) idleTimeout() time.Duration {
	return o.t.cfg.SnapshotStallTimeout / snapshotIdleTimeoutDivisor
}

// recordChunkSent counts a sent chunk and restarts the idle timer.
func (o *outgoingSnapshot) recordChunkSent() {
	o.t.counters.SnapshotChunksSent.Add(1)
	o.idleTimer.Reset(o.idleTimeout())
	o.idle.Store(false)
}

func (o *outgoingSnapshot) send() (*raftv1.InstallSnapshotResponse, error) {
	if err := o.transfer.openSource(); err != nil {
		return nil, err
	}

	conn, err := dial.NewNodeConn(o.addr, o.t.dialOptions(o.toNodeID,
		func(ctx context.Context, addr string) (net.Conn, error) {
			return o.t.dialLikeStream(ctx, relayTarget{node: o.toNodeID}, addr)
		})...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // Close fails only if conn is already closed

	for {
		resp, err := o.runStream(raftv1.NewRaftServiceClient(conn))
		var finished bool
		if err == nil {
			finished, err = o.transfer.handleResponse(resp)
		} else {
			resp = nil
			o.t.cfg.Logger.Debug("snapshot stream interrupted", "peer", o.toNodeID,
				"group", o.transfer.requestTemplate.GetHeader().GetGroupId(), "at", o.transfer.nextOffset(), "err", err)
			finished, err = o.transfer.handleStreamError(err)
		}

		if finished {
			return resp, err
		}
		if !o.transfer.isRetrying() {
			continue
		}

		o.t.counters.SnapshotStreamsResumed.Add(1)
		if !o.backOff() {
			return nil, o.cancelCause()
		}
	}
}

// runStream opens one stream and sends snapshot requests on it. It stops after the last request,
// when the receiver responds early, or on an error. Each request must be sent within
// SnapshotStallTimeout.
func (o *outgoingSnapshot) runStream(client raftv1.RaftServiceClient) (*raftv1.InstallSnapshotResponse, error) {
	ctx, cancel := context.WithCancelCause(o.ctx)
	defer cancel(nil)

	stalled := time.AfterFunc(o.t.cfg.SnapshotStallTimeout, func() { cancel(ErrSnapshotStalled) })
	defer stalled.Stop()

	stream, err := client.InstallSnapshot(o.withTraceparent(ctx))
	if err != nil {
		return nil, cancelCauseOrErr(ctx, err)
	}

	for last := false; !last; {
		var req *raftv1.InstallSnapshotRequest
		req, last, err = o.transfer.nextRequest()
		if err != nil {
			return nil, err
		}
		if err := o.t.snapshotSendLimiter.Wait(ctx, len(req.GetData())); err != nil {
			return nil, err
		}

		if err := stream.Send(req); errors.Is(err, io.EOF) {
			// The receiver has responded or the stream has broken. CloseAndRecv below returns the
			// response or the error.
			break
		} else if err != nil {
			return nil, cancelCauseOrErr(ctx, err)
		}

		o.recordChunkSent()
		stalled.Reset(o.t.cfg.SnapshotStallTimeout)
	}

	resp, err := stream.CloseAndRecv()
	if err != nil {
		return nil, cancelCauseOrErr(ctx, err)
	}
	return resp, nil
}

// withTraceparent adds the snapshot's W3C trace context to the outgoing gRPC metadata in ctx, if
// the snapshot was sampled for tracing.
func (o *outgoingSnapshot) withTraceparent(ctx context.Context) context.Context {
	if s, ok := o.source.(interface{ Traceparent() string }); ok && s.Traceparent() != "" {
		return metadata.AppendToOutgoingContext(ctx, "traceparent", s.Traceparent())
	}
	return ctx
}

// backOff waits before the transfer retries on a new stream. It returns false if the transfer was
// canceled.
func (o *outgoingSnapshot) backOff() bool {
	timer := time.NewTimer(backoffDelay(o.transfer.retriesWithoutProgress-1, retryBackoffMax, o.t.cfg.Rand))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-o.ctx.Done():
		return false
	}
}

// cancelCause returns the reason why the transfer was canceled.
func (o *outgoingSnapshot) cancelCause() error {
	if o.t.ctx.Err() != nil {
		return ErrClosed
	}
	return context.Cause(o.ctx)
}
