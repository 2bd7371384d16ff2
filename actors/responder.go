package actors

import "github.com/asynkron/protoactor-go/actor"

// CommittedWrites passes the writes of one commit from the LogWriter to the Responder.
type CommittedWrites struct{ Writes []*WriteRequest }

// Responder is the actor that sends the responses of committed writes, to peers and to local replicas.
// The LogWriter can meanwhile start the next commit.
//
// Invariant: responses are sent in commit order. Those that a crash or a stop discards are like
// messages that the network has lost.
type Responder struct{ sender heldResponseSender }

// ResponderProps returns the Props for spawning the Responder of the LogWriter with the same configuration.
func ResponderProps(cfg LogWriterConfig, opts ...actor.PropsOption) *actor.Props {
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox { return newBatchingMailbox(0) }))
	sender := heldResponseSender{cfg.Sender, cfg.Tracing, cfg.Counters}
	return actor.PropsFromProducer(func() actor.Actor { return &Responder{sender} }, opts...)
}

// Receive implements actor.Actor.
func (r *Responder) Receive(ctx actor.Context) {
	if m, ok := ctx.Message().(*CommittedWrites); ok {
		r.sendResponses(ctx, m.Writes)
	}
}

// sendResponses sends the Raft responses of the committed writes. A replica may also have later
// responses that need no write of their own, and that were held back until one of these writes was
// durable. sendResponses sends them right after that write's responses.
func (r *Responder) sendResponses(ctx actor.Context, ws []*WriteRequest) {
	for _, w := range ws {
		r.sender.sendResponses(ctx, w)
		if w.fsyncBarrier == nil {
			continue
		}

		for a := w.fsyncBarrier.popUnblockedWrite(w); a != nil; a = w.fsyncBarrier.popUnblockedWrite(w) {
			r.sender.sendResponses(ctx, a)
		}
	}
}
