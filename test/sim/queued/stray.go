package queued

import (
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// subscribeStray proposes the command of a Kafka consumer that joins a queue with two topics.
func (w *Workload) subscribeStray(n Node, queue string) {
	c := &metav1.AlterShareGroup{Name: queue}
	for _, topicID := range []uint64{w.Topic.GetTopicId(), w.OtherTopicID} {
		id := w.newID()
		c.Subscribe = append(c.Subscribe, &metav1.ShareSubscription{
			TopicId: topicID, SubscriptionId: id, ReceiptKey: fmt.Appendf(nil, "%016x", id),
			ConsumersOnly: true, DeadLettersUnapproved: true,
		})
	}
	w.alterQueue(n, c, func() { w.CountEvent(StraySubscribed) })
}

// approveDeadLetters proposes the command of a user who may not read the other topic, and has not
// seen its subscription yet.
func (w *Workload) approveDeadLetters(n Node, queue string) {
	if w.neverApproves {
		return
	}

	approval := &metav1.DeadLetterApproval{TopicIds: []uint64{w.Topic.GetTopicId()}}
	w.alterQueue(n, &metav1.AlterShareGroup{Name: queue, Approval: approval}, func() {})
}

func (w *Workload) alterQueue(n Node, c *metav1.AlterShareGroup, onApplied func()) {
	w.proposeMetadata(n, &metav1.Command{Command: &metav1.Command_AlterShareGroup{AlterShareGroup: c}}, onApplied)
}

func (w *Workload) checkTopics(g *metadata.ShareGroup) {
	other := g.StoredSubscription(w.OtherTopicID)
	if g.IsConsumersOnly(w.Topic.GetTopicId()) || other != nil && !other.GetConsumersOnly() {
		w.Failf("a consumer changes what other workers receive", "%v", g)
	}
	if other != nil && !other.GetDeadLettersUnapproved() {
		w.Failf("the dead letters of a forbidden topic are approved", "%v", g)
	}
}
