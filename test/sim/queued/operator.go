package queued

import (
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

const (
	lockMillis   = 1000
	lockDuration = lockMillis * time.Millisecond
)

// proposeMetadata proposes a command once, and calls onApplied if it succeeds.
func (w *Workload) proposeMetadata(n Node, c *metav1.Command, onApplied func()) {
	payload, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		panic("mrsim: encode a metadata command: " + err.Error())
	}

	n.Dispatch(raftcore.MetadataGroup, &actors.Propose{Payload: payload, Reply: proposeReply(func(err error) {
		w.Logf("metadata command %v: %v", c, err)
		if err == nil {
			onApplied()
		}
	})})
}

// createQueueLoop creates a queue whenever it is missing.
func (w *Workload) createQueueLoop(name string) {
	w.afterUpTo(time.Second, func() { w.createQueueLoop(name) })
	w.runOn(w.Leader(raftcore.MetadataGroup), func(n Node) {
		if _, exists := n.Metadata().ShareGroup(name); exists {
			return
		}

		id := w.newID()
		c := &metav1.AlterShareGroup{Name: name, Create: true, Exclusive: true, Settings: w.randomSettings()}
		c.Subscribe = []*metav1.ShareSubscription{{
			TopicId:        w.Topic.GetTopicId(),
			SubscriptionId: id,
			ReceiptKey:     fmt.Appendf(nil, "%016x", id),
			StartMs:        w.randomStartMillis(),

			DeadLettersUnapproved: w.rnd.IntN(2) == 0,
		}}
		w.unapproved[id] = w.neverApproves && c.GetSubscribe()[0].GetDeadLettersUnapproved()

		w.maybeElectStaleLeader()
		w.proposeMetadata(n, &metav1.Command{Command: &metav1.Command_AlterShareGroup{AlterShareGroup: c}}, func() {})
	})
}

func (w *Workload) maybeElectStaleLeader() {
	if w.InjectsFaults() && w.rnd.IntN(4) == 0 {
		w.ElectStaleLeader(w.randomTarget().group)
	}
}

// randomStartMillis selects the earliest or, less often, the latest offset.
func (w *Workload) randomStartMillis() int64 { return w.rnd.Int64N(3) / 2 * w.NowMillis() }

func (w *Workload) randomSettings() map[string]string {
	oneOf := func(values ...string) string { return values[w.rnd.IntN(len(values))] }
	return map[string]string{
		share.ConfigDeadLetterTopic:        oneOf("", "dead-letters"),
		share.ConfigDeadLetterContents:     "true",
		"share.delivery.count.limit":       oneOf("1", "2", "3", "4"),
		"share.isolation.level":            oneOf("read_committed", "read_uncommitted"),
		"share.partition.max.record.locks": oneOf("5", "20", "2000"),
		"share.record.lock.duration.ms":    strconv.Itoa(lockMillis),
		"share.retry.backoff.ms":           oneOf("0", "100", "400"),
		"share.retry.backoff.max.ms":       "700",
	}
}

func (w *Workload) operateLoop() {
	if w.isDraining {
		return
	}

	t := w.randomTarget()
	switch percent := w.rnd.IntN(100); {
	case percent < 8:
		w.runOn(w.Leader(raftcore.MetadataGroup), func(n Node) { w.deleteQueue(n, t.queue) })
	case percent < 24:
		w.runOn(w.Leader(raftcore.MetadataGroup), func(n Node) { w.resetQueue(n, t) })
	case percent < 50:
		w.runOnReplica(w.Leader(t.group), t, replica.retryDead)
	case percent < 65:
		w.runOn(w.Leader(raftcore.MetadataGroup), func(n Node) { w.subscribeStray(n, t.queue) })
	case percent < 75:
		w.runOn(w.Leader(raftcore.MetadataGroup), func(n Node) { w.approveDeadLetters(n, t.queue) })
	}

	w.afterUpTo(time.Second, w.operateLoop)
}

func (w *Workload) deleteQueue(n Node, name string) {
	w.deletableUpTo[name] = w.lastID
	c := &metav1.Command_DeleteShareGroup{DeleteShareGroup: &metav1.DeleteShareGroup{Name: name}}

	w.maybeElectStaleLeader()
	w.proposeMetadata(n, &metav1.Command{Command: c}, func() { w.CountEvent(QueueDeleted) })
}

func (w *Workload) resetQueue(n Node, t target) {
	c := &metav1.ResetShareGroup{
		Name:    t.queue,
		TopicId: w.Topic.GetTopicId(),
		StartMs: w.randomStartMillis(),
		TimeMs:  w.NowMillis(),
	}

	if w.rnd.IntN(2) == 0 {
		c.StartOffsets = []*metav1.ShareStartOffset{{Partition: t.partition, Offset: int64(w.randomOffset())}}
	}

	w.maybeElectStaleLeader()
	command := &metav1.Command{Command: &metav1.Command_ResetShareGroup{ResetShareGroup: c}}
	w.proposeMetadata(n, command, func() { w.CountEvent(QueueReset) })
}

func (w *Workload) randomOffset() raftcore.Offset {
	return raftcore.Offset(w.rnd.IntN(1 + len(w.records)/2))
}

func (r replica) retryDead() {
	first := r.randomOffset()
	request := &share.RetryDead{Span: share.Span{First: first, End: first + 20}}
	request.Reply = func(count int64, err error) {
		isApplied := r.receive(request, err)
		r.countIf(isApplied && count > 0, DeadRetried)
	}

	r.retriedSpans[r.target] = append(r.retriedSpans[r.target], request.Span)
	r.send(request)
}
