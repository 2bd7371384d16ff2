package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

type snapshotServer = grpc.ClientStreamingServer[raftv1.InstallSnapshotRequest, raftv1.InstallSnapshotResponse]

// InstallSnapshot passes a snapshot to the RPC handler one chunk at a time. If the handler is slow,
// the stream's flow-control window fills up and slows the sender. At most ConcurrentSnapshotsMax
// streams are served concurrently.
func (s *raftService) InstallSnapshot(stream snapshotServer) error {
	resp, err := s.t.receiveSnapshot(stream)
	if err != nil {
		s.t.counters.countPeerRejection(err)
		return toGRPCStatus(err)
	}
	return stream.SendAndClose(resp)
}

// snapshotKey identifies the sending node and the target replica of a snapshot. Each key has at
// most one active stream.
type snapshotKey struct{ node, group, replica uint64 }

// incomingSnapshot is a snapshot stream being received. Its ctx ends with the stream, or when a
// newer stream supersedes it.
type incomingSnapshot struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (t *Transport) receiveSnapshot(stream snapshotServer) (*raftv1.InstallSnapshotResponse, error) {
	// gRPC's Recv can only be interrupted by returning from the handler, so it runs in its own
	// goroutine. That goroutine exits once the handler has returned.
	chunks := make(chan chunkRecvResult)
	t.goroutines.Go(func() { receiveChunks(stream, chunks) })
	var first *raftv1.Header
	in := new(incomingSnapshot)
	in.ctx, in.cancel = context.WithCancelCause(stream.Context())
	defer in.cancel(nil)

	stallTimer := time.NewTimer(t.cfg.SnapshotStallTimeout)
	defer stallTimer.Stop()

	for {
		select {
		case c := <-chunks:
			if errors.Is(c.err, io.EOF) {
				return nil, fmt.Errorf("%w: the snapshot stream ended before the last chunk", ErrMalformedPeerMessage)
			}
			if c.err != nil {
				return nil, c.err
			}

			if first == nil {
				first = c.req.GetHeader()
				key := snapshotKey{first.GetFromNode(), first.GetGroupId(), first.GetToReplica()}
				if err := t.registerSnapshot(first, key, in); err != nil {
					return nil, err
				}
				defer t.unregisterSnapshot(key, in)
			}

			if err := t.snapshotReceiveLimiter.Wait(in.ctx, 0); err != nil {
				return nil, err
			}

			resp, err := t.handleSnapshotChunk(stream.Context(), first, c.req)
			if resp != nil || err != nil {
				return resp, err
			}
			stallTimer.Reset(t.cfg.SnapshotStallTimeout)
		case <-stallTimer.C:
			return nil, ErrSnapshotStalled
		case <-in.ctx.Done():
			return nil, context.Cause(in.ctx)
		case <-t.ctx.Done():
			return nil, ErrClosed
		}
	}
}

// chunkRecvResult is the result of one Recv on a snapshot stream.
type chunkRecvResult struct {
	req *raftv1.InstallSnapshotRequest
	err error
}

func receiveChunks(stream snapshotServer, to chan<- chunkRecvResult) {
	for {
		req, err := stream.Recv()
		select {
		case to <- chunkRecvResult{req, err}:
		case <-stream.Context().Done():
			return
		}

		if err != nil {
			return
		}
	}
}

func (t *Transport) handleSnapshotChunk(
	ctx context.Context, first *raftv1.Header, req *raftv1.InstallSnapshotRequest,
) (*raftv1.InstallSnapshotResponse, error) {
	se := t.localNode.Load()
	// Validate the sender of every chunk, because the sending node may have restarted since the
	// first chunk.
	if err := t.checkCallerIdentity(ctx, se, req.GetHeader()); err != nil {
		return nil, err
	}
	if !sameHeader(req.GetHeader(), first) {
		return nil, ErrFrameSenderMismatch
	}

	t.counters.SnapshotChunksReceived.Add(1)
	resp, err := se.rpc.InstallSnapshot(ctx, req)
	if err == nil {
		// Only accepted chunks count toward the rate limit. Otherwise any client could use up the
		// rate with invalid chunks and block all real snapshots.
		t.snapshotReceiveLimiter.Reserve(len(req.GetData()))
	}
	return resp, err
}

// registerSnapshot validates and records an incoming snapshot stream. It cancels any older stream
// from the same node to the same replica: that stream must have broken without this node noticing.
func (t *Transport) registerSnapshot(h *raftv1.Header, key snapshotKey, in *incomingSnapshot) error {
	se := t.localNode.Load()
	if se == nil {
		return ErrNotStarted
	}
	if err := t.checkCallerIdentity(in.ctx, se, h); err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	old := t.incomingSnapshots[key]
	if old == nil && len(t.incomingSnapshots) >= t.cfg.ConcurrentSnapshotsMax {
		return fmt.Errorf("%w: %d snapshots are already being received", ErrTooManySnapshots, len(t.incomingSnapshots))
	}
	if old != nil {
		old.cancel(ErrStreamSuperseded)
	}

	t.incomingSnapshots[key] = in
	return nil
}

func (t *Transport) unregisterSnapshot(key snapshotKey, own *incomingSnapshot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.incomingSnapshots[key] == own {
		delete(t.incomingSnapshots, key)
	}
}
