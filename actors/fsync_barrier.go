package actors

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
)

// fsyncBarrier holds back a Raft response that needs no disk write, until this replica's earlier
// writes are durable. etcd/raft requires that order. Examples are pre-vote responses, rejections
// and repeated acknowledgments. Sending them through the LogWriter would also keep the order, but
// they would wait for the writes of all other Raft groups, and a candidate could time out.
//
// The barrier waits only for writes that need an fsync. The other log writes hold only a term,
// which is fsynced before the next response (see mustSync in raftcore).
type fsyncBarrier struct {
	mu sync.Mutex
	// submittedWriteCount counts this replica's writes that need an fsync. durableWriteCount counts
	// how many of them have been fsynced.
	submittedWriteCount, durableWriteCount uint64
	heldWrites                             []*WriteRequest
}

// holdUntilDurable holds back the responses of w until this replica's earlier writes are fsynced.
// It returns false, and holds nothing, if no fsync is pending.
func (a *fsyncBarrier) holdUntilDurable(w *WriteRequest) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.durableWriteCount == a.submittedWriteCount {
		return false
	}
	w.fsyncBarrierSeq = a.submittedWriteCount
	a.heldWrites = append(a.heldWrites, w)
	return true
}

// registerPendingFsync assigns a sequence number to w, a write that needs an fsync, so that later
// responses wait for it.
func (a *fsyncBarrier) registerPendingFsync(w *WriteRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.submittedWriteCount++
	w.fsyncBarrier = a
	w.fsyncBarrierSeq = a.submittedWriteCount
}

// popUnblockedWrite is called after the write w has become durable. It returns the next request
// whose responses were waiting for w, or nil if there is none. The caller must send those responses
// and then call again.
//
// Until a call returns nil, the barrier also holds back new responses, so that they cannot overtake
// the earlier ones.
func (a *fsyncBarrier) popUnblockedWrite(w *WriteRequest) *WriteRequest {
	a.mu.Lock()
	defer a.mu.Unlock()

	if len(a.heldWrites) == 0 || a.heldWrites[0].fsyncBarrierSeq > w.fsyncBarrierSeq {
		a.durableWriteCount = w.fsyncBarrierSeq
		return nil
	}

	first := a.heldWrites[0]
	a.heldWrites[0] = nil
	a.heldWrites = a.heldWrites[1:]
	return first
}

// sendResponsesAfterFsync handles a write that has responses but no data. It sends the responses as
// soon as this replica's earlier writes are durable.
func (d *diskWriteTracker) sendResponsesAfterFsync(w *WriteRequest) {
	if w.traceState != nil {
		w.traceState.spans = nil // there is no write or fsync to trace
	}
	if !d.fsyncBarrier.holdUntilDurable(w) {
		d.responseSender.sendResponses(d.rootContext, w)
	}
}

// heldResponseSender sends the responses that were held back until their write was fsynced.
type heldResponseSender struct {
	peerSender Sender
	tracing    Tracing
	counters   *Counters
}

// sendResponses sends the Raft responses of the finished write w, and notifies the replica that
// submitted it.
func (o *heldResponseSender) sendResponses(ctx actor.SenderContext, w *WriteRequest) {
	for _, out := range w.PeerResponses {
		if w.traceState != nil {
			contexts := append(out.traceContexts, o.tracing.startResponseSpans(w.traceState, out.Envelope)...)
			if contexts != nil {
				o.tracing.Carrier.Carry(out.Node, out.Envelope, contexts)
				continue
			}
		}
		o.peerSender.Send(out.Node, out.Envelope)
	}

	for _, u := range w.heldRPCResponses {
		u.reply.OnRPCResponse(u.response)
	}

	if done, ok := w.CompletionMessage.(*WriteCompleted); ok {
		done.markStored(o.counters.nowNanos())
	}
	if w.CompletionMessage != nil {
		ctx.Send(w.Requester, w.CompletionMessage)
	}
}
