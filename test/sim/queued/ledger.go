package queued

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

type ledgerKey struct {
	group               raftcore.GroupID
	subscription, epoch uint64
}

// ledger is the history of one epoch of one subscription in one partition.
type ledger struct {
	*Workload
	target
	subscription share.Subscription
	receiptKey   []byte
	// jobs is not indexed by offset, because a disaster recovery reuses offsets.
	jobs map[*record]*job

	heldEnd    raftcore.Offset // no offset from here on has ever had a hold
	passedOver map[uint64]int  // by term: consecutive reservations of retries while a new record waited
}

// job is the history of one record in a ledger.
type job struct {
	storedRecord
	deliveries    []*delivery
	hasDeadLetter bool
}

// fetch is a response with records.
type fetch struct {
	replica
	owner        share.Owner
	ticket       share.Ticket
	usesReceipts bool
	recoveryThen uint64
	deliveries   []*delivery
}

// delivery is one lock on one record.
type delivery struct {
	fetch   *fetch
	job     *job
	attempt int
	// deliveredMillis is in true time.
	deliveredMillis int64

	lockTerm       uint64 // of the leader that delivered the record or last renewed the lock
	deadlineMillis int64  // on the monotonic clock of that leader
	mayBeUnlocked  bool   // a request may have ended the lock before its deadline
	mayBeClosed    bool   // a first attempt that ends in a clean close is never the last
	// failedMillisMin is the earliest true time at which the attempt can have failed.
	failedMillisMin int64

	// possible counts, by action, the acknowledgements that were sent and not rejected.
	possible      [share.Return + 1]int
	confirmed     share.Action // 0 until an acknowledgement other than a renewal has succeeded
	confirmedTerm uint64
}

// ledgerOn returns the ledger of the subscription in n's metadata, or nil.
func (w *Workload) ledgerOn(n Node, t target) *ledger {
	g, ok := n.Metadata().ShareGroup(t.queue)
	if !ok {
		return nil
	}

	s, ok := g.Subscription(w.Topic.GetTopicId(), t.partition)
	if !ok {
		w.Failf("a queue loses its subscription", "%v", g)
		return nil
	}

	w.checkTopics(g)
	key := ledgerKey{t.group, s.ID, s.Epoch}
	if w.ledgers[key] == nil {
		w.ledgers[key] = &ledger{
			Workload: w, target: t, subscription: s, receiptKey: g.ReceiptKey(w.Topic.GetTopicId()),
			jobs: map[*record]*job{}, passedOver: map[uint64]int{},
		}
	}
	return w.ledgers[key]
}

// inEpochOf returns r with the ledger of a ticket. A partition can be ahead of its node's metadata.
func (r replica) inEpochOf(t share.Ticket) replica {
	if t.Epoch < r.subscription.Epoch {
		r.failf("a reset is ignored", "a request is served in epoch %d", t.Epoch)
	}
	return replica{r.ledgers[ledgerKey{r.group, r.subscription.ID, t.Epoch}], r.node}
}

func (l *ledger) String() string {
	return fmt.Sprintf("group %d, subscription %d, epoch %d", l.group, l.subscription.ID, l.subscription.Epoch)
}

func (l *ledger) failf(invariant, format string, args ...any) {
	l.Failf(invariant, "%v: %s", l, fmt.Sprintf(format, args...))
}

func (l *ledger) jobOf(r storedRecord) *job {
	if l.jobs[r.record] == nil {
		l.jobs[r.record] = &job{storedRecord: r}
	}
	return l.jobs[r.record]
}

func (d *delivery) String() string {
	return fmt.Sprintf("offset %d (attempt %d, term %d, owner %d)",
		d.job.offset, d.attempt, d.fetch.ticket.Term, d.fetch.owner)
}

func contains(s share.Span, o raftcore.Offset) bool { return s.First <= o && o < s.End }
