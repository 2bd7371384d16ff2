package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	deadLetterRecordsMax = 1000
	deadLetterBytesMax   = 512 << 10
	// deadLetterRunMax is the time after which a partition lets others write their dead letters.
	deadLetterRunMax     = 5 * time.Second
	refusedRetryInterval = time.Minute

	deadLetterHeaderPrefix = "__dlq.errors."
)

// refusedRecords are dead records that the dead-letter topic has refused, for their size or a
// missing key. They stay dead, and do not hold up the others.
type refusedRecords struct {
	offsets map[raftcore.Offset]bool
	err     error
	since   time.Time
}

// deadLetterWriter moves the dead records of one partition to the dead-letter topic.
type deadLetterWriter struct {
	unreadableErr error // why the last remote read of this run failed

	service *Service
	target  *target
	replica *dispatch.ReplicaHandle
	refused refusedRecords

	topic   *metav1.Topic
	written []share.Span
}

func (w *deadLetterWriter) run(ctx context.Context) (err error) {
	calls := w.service.deps.CallTracker
	ctx, endCall, err := request.BeginCall(ctx, calls)
	if err != nil {
		return err
	}
	defer endCall()

	w.topic, err = w.service.deps.Backend.Table().Meta.DeadLetterTopic(w.target.group)
	if err != nil {
		return err
	}
	if err := w.checkReaders(); err != nil {
		return err
	}
	if time.Since(w.refused.since) > refusedRetryInterval {
		w.refused = refusedRecords{offsets: map[raftcore.Offset]bool{}, since: time.Now()}
	}

	from := raftcore.Offset(0)
	for began := time.Now(); time.Since(began) < deadLetterRunMax; {
		next, err := w.writeNext(ctx, from)
		if err != nil {
			return err
		}
		if next == from {
			break
		}
		from = next
	}
	return cmp.Or(w.unreadableErr, w.refused.err)
}

// checkReaders keeps records from users who may not read their topic, unless somebody who may has
// chosen the dead-letter topic for them.
func (w *deadLetterWriter) checkReaders() error {
	t, name := w.target, w.topic.GetName()
	if !t.group.MustCheckDeadLetterReaders(t.TopicID) ||
		!w.service.deps.Config.Authorizer.ExposesTopic(t.topic.GetName(), name) {
		return nil
	}

	return fmt.Errorf("some users may read topic %s but not topic %s, which was added later; change their ACLs, "+
		"or allow that with %s", name, t.topic.GetName(),
		usertext.Command("mrctl queue alter %s --dead-letter-topic %s", t.group.GetName(), name))
}

// writeNext writes the first dead records from an offset on, and returns the offset after them.
func (w *deadLetterWriter) writeNext(ctx context.Context, from raftcore.Offset) (raftcore.Offset, error) {
	type listing struct {
		ticket share.Ticket
		ranges []share.Range
	}

	dead, err := query(ctx, w.service, w.target, func(reply func(listing, error)) share.Request {
		return &share.ListDead{
			From:       from,
			RecordsMax: deadLetterRecordsMax,
			Reply:      func(t share.Ticket, ranges []share.Range, err error) { reply(listing{t, ranges}, err) },
		}
	})
	if err != nil || len(dead.ranges) == 0 {
		return from, err
	}

	wanted := w.withoutRefused(dead.ranges)
	if len(wanted) == 0 {
		return dead.ranges[len(dead.ranges)-1].End, nil
	}

	src := share.Source{AlwaysInflate: true}
	c, err := w.service.collect(ctx, w.replica, w.target, src, wanted, deadLetterBytesMax, true)
	if err != nil && c.Unreadable.End > from { // the next run tries these remote records again
		w.unreadableErr = err
		return c.Unreadable.End, nil
	}
	if err != nil {
		return from, err
	}

	for _, span := range c.Undecodable {
		w.refused.err = fmt.Errorf("the batch of offset %d cannot be decoded", span.First)
		for o := span.First; o < span.End; o++ {
			w.refused.offsets[o] = true
		}
	}

	records, err := decodeAll(c.Batches)
	if err != nil {
		return from, err
	}

	for i := range records {
		for raftcore.Offset(records[i].Offset) >= dead.ranges[0].End {
			dead.ranges = dead.ranges[1:]
		}
		records[i] = w.newDeadLetter(records[i], dead.ranges[0])
		from = raftcore.Offset(records[i].Offset + 1)
	}

	w.written = nil
	appendErr := w.append(ctx, records)
	err = w.service.run(ctx, w.target, func(reply func(error)) share.Request {
		return &share.FinishDead{Ticket: dead.ticket, Written: w.written, Empty: c.Empty, Reply: reply}
	})
	return from, cmp.Or(appendErr, err)
}

func (w *deadLetterWriter) withoutRefused(ranges []share.Range) (wanted []share.Delivery) {
	for _, r := range ranges {
		for o := r.First; o < r.End; o++ {
			if !w.refused.offsets[o] {
				wanted = append(wanted, share.Delivery{Span: share.SpanOf(o)})
			}
		}
	}
	return wanted
}

// newDeadLetter returns the record to store, with the headers of KIP-1191.
func (w *deadLetterWriter) newDeadLetter(r recordbatch.Record, state share.Range) recordbatch.Record {
	if !w.target.subscription.Settings.DeadLetterHasContents {
		r = recordbatch.Record{Offset: r.Offset}
	}

	// Applications match the values for delivered records, so those are the same as Kafka's.
	message := "Offset delivery count exceeded the threshold."
	switch {
	case state.Attempts == 0:
		message = "Offset has an invalid delay."
	case state.Cause == share.Rejected:
		message = "Offset rejected by client."
	}

	header := func(name string, value any) recordbatch.Header {
		return recordbatch.Header{Key: deadLetterHeaderPrefix + name, Value: fmt.Append(nil, value)}
	}

	// The delay would start again at the new timestamp.
	r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h recordbatch.Header) bool {
		return h.Key == share.DelayHeader
	})

	r.TimestampMillis = time.Now().UnixMilli()
	r.Headers = append(r.Headers,
		header("topic", w.target.topic.GetName()),
		header("partition", w.target.Number),
		header("offset", r.Offset),
		header("group", w.target.group.GetName()),
		header("delivery.count", state.Attempts),
		header("message", message))
	if state.Reason != "" {
		r.Headers = append(r.Headers, header("reason", state.Reason))
	}
	return r
}

// append stores dead letters, and adds their offsets to w.written.
func (w *deadLetterWriter) append(ctx context.Context, letters []recordbatch.Record) error {
	partition := uint32(int(w.target.Number) % len(w.topic.GetPartitions()))
	return w.service.appendEach(ctx, w.topic, partition, letters, func(offset int64, refusal error) {
		if refusal == nil {
			w.written = append(w.written, share.SpanOf(raftcore.Offset(offset)))
			return
		}

		w.refused.offsets[raftcore.Offset(offset)] = true
		w.refused.err = fmt.Errorf("append offset %d to topic %s: %w", offset, w.topic.GetName(), refusal)
	})
}
