package mirrored

import (
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

const (
	transactionalID = "consumer"
	// transactionTimeoutMillis is longer than a simulation, so only the consumer ends a
	// transaction.
	transactionTimeoutMillis = 600_000
)

// localConsumer commits offsets of movingGroup in the mirror, while the copiers still copy them.
type localConsumer struct {
	client
	hasCommitted bool
}

func (w *Workload) startConsumer() {
	w.consumer = &localConsumer{client: client{Workload: w}}
	w.consumer.after(w.randomDuration(2*time.Second), w.consumer.commit)
}

// commit repeats until one commit is acknowledged. Further commits would hide a replaced offset.
func (c *localConsumer) commit() {
	if c.rnd.IntN(3) > 0 {
		c.beginTransaction()
		return
	}

	callOrRetry(&c.client, c.coordinatorGroup, func(n Node, reply func(struct{}, error)) {
		n.Dispatch(c.coordinatorGroup, &actors.ConsumerGroupRequest{Request: c.newCommitRequest(nil, reply)})
	}, c.commit, func(struct{}) { c.hasCommitted = true })
}

func (c *localConsumer) newCommitRequest(
	p *transaction.Producer, reply func(struct{}, error),
) *coordinator.OffsetCommitRequest {
	return &coordinator.OffsetCommitRequest{
		Group:      movingGroup,
		Generation: -1,
		Producer:   p,
		Offsets:    []*coordinatorv1.Committed{{TopicId: c.topicID, Metadata: fmt.Sprint("local-", c.newID())}},
		Reply:      func(err error) { reply(struct{}{}, err) },
	}
}

// beginTransaction uses a new transactional ID, so that no delayed request can abort the
// transaction.
func (c *localConsumer) beginTransaction() {
	id := fmt.Sprint(transactionalID, c.newID())

	callOrRetry(&c.client, c.coordinatorGroup, func(n Node, reply func(transaction.Producer, error)) {
		n.Dispatch(c.coordinatorGroup, &actors.TransactionRequest{Request: &transaction.InitRequest{
			ID:              id,
			TimeoutMillis:   transactionTimeoutMillis,
			Producer:        transaction.NoProducer,
			SpareProducerID: new(c.newID()),
			Reply:           reply,
		}})
	}, c.commit, func(p transaction.Producer) {
		c.commitInTransaction(transaction.Writer{ID: id, Producer: p, AddsParticipant: true})
	})
}

func (c *localConsumer) commitInTransaction(writer transaction.Writer) {
	callOrRetry(&c.client, c.coordinatorGroup, func(n Node, reply func(struct{}, error)) {
		r := c.newCommitRequest(&writer.Producer, reply)
		n.Dispatch(c.coordinatorGroup, &actors.TransactionalOffsetCommit{Writer: writer, Request: r})
	}, func() { c.commitInTransaction(writer) }, func(struct{}) {
		c.checkOffsetHeld(func() { c.endTransaction(writer, c.rnd.IntN(2) == 0) })
	})
}

// checkOffsetHeld checks that no offset is copied while a transactional offset is pending.
func (c *localConsumer) checkOffsetHeld(done func()) {
	c.fetchOffset(movingGroup, done, func(before *coordinatorv1.Committed) {
		c.after(c.randomDuration(time.Second), func() {
			c.fetchOffset(movingGroup, done, func(after *coordinatorv1.Committed) {
				if c.sourceCommitOf(after) != nil && after.GetMetadata() != before.GetMetadata() {
					c.Failf("an offset is copied while a local one is pending", "%v replaces %v", after, before)
				}

				c.CountEvent(TransactionalOffsetHeld)
				done()
			})
		})
	})
}

func (c *localConsumer) endTransaction(writer transaction.Writer, commits bool) {
	callOrRetry(&c.client, c.coordinatorGroup, func(n Node, reply func(transaction.Producer, error)) {
		n.Dispatch(c.coordinatorGroup, &actors.TransactionRequest{Request: &transaction.EndRequest{
			ID:                writer.ID,
			Producer:          writer.Producer,
			Commit:            commits,
			RaiseEpoch:        true,
			AwaitParticipants: true,
			SpareProducerID:   new(c.newID()),
			Reply:             reply,
		}})
	}, func() { c.endTransaction(writer, commits) }, func(transaction.Producer) {
		c.hasCommitted = commits
		if !commits {
			c.afterPause(c.commit)
		}
	})
}
