package queued

import (
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

func (w *Workload) writeDeadLettersLoop(t target) {
	w.runOnReplica(w.Leader(t.group), t, replica.listDead)
	w.afterUpTo(time.Second, func() { w.writeDeadLettersLoop(t) })
}

func (r replica) listDead() {
	if r.subscription.Settings.DeadLetterTopic == "" {
		return
	}
	if r.withholdsDeadLetters() {
		r.CountEvent(DeadLettersWithheld)
		return
	}
	r.checkReaders()

	request := &share.ListDead{RecordsMax: 1 + r.rnd.Int64N(10)}
	request.Reply = func(ticket share.Ticket, dead []share.Range, err error) {
		isServed := r.receive(request, err)
		if isServed && len(dead) > 0 {
			r.runOn(r.node, func(Node) { r.writeDeadLetters(ticket, dead) })
		}
	}
	r.send(request)
}

func (r replica) writeDeadLetters(ticket share.Ticket, dead []share.Range) {
	var wanted []share.Delivery
	for _, d := range dead {
		wanted = append(wanted, share.Delivery{Span: d.Span, Attempt: d.Attempts})
	}

	c := r.collect(wanted)
	request := &share.FinishDead{Ticket: ticket, Empty: c.Empty}
	request.Reply = func(err error) { r.receive(request, err) }

	// The checks need only the receipt of the append, so its contents are arbitrary.
	batch, _ := r.newBatch(recordbatch.None)
	r.appendBatch(r.DeadLetters, batch, nil, func(err error) {
		if err != nil {
			r.Logf("%v: the dead letters of %v are not written: %v", r.ledger, c.Sent, err)
			return
		}

		for _, written := range r.decodeBatches(c.Batches) {
			r.CountEvent(DeadLetterWritten)
			r.inEpochOf(ticket).jobOf(written).hasDeadLetter = true
			request.Written = append(request.Written, share.SpanOf(written.offset))
		}
		r.runOn(r.node, func(Node) { r.send(request) })
	})
}
