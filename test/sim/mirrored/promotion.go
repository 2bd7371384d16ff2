package mirrored

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// producedValue is the value of every record that a producer writes to the mirror.
const producedValue = "produced"

// produceLoop is a producer that has moved to the mirror before the promotion.
func (c *client) produceLoop(p *mirroredPartition) {
	batch := encodeRecords(recordbatch.None, []recordbatch.Record{{
		Value:           []byte(producedValue),
		TimestampMillis: c.newID(),
	}})
	command := partition.NewAppend(batch, partition.AppendOptions{})

	call(c, p.group, c.appendRequest(p, command, false), func(raftcore.Outcome, error) {
		c.afterPause(func() { c.produceLoop(p) })
	})
}

// promote reads the end of each partition, and records these ends as the cut. The copiers keep
// running.
func (c *client) promote(cut []int64, e Event) {
	c.isPromoting = true
	retry := func() { c.promote(nil, e) }
	if len(cut) < len(c.partitions) {
		p := c.partitions[len(cut)]
		callOrRetry(c, p.group, endRequest(p), retry, func(end int64) { c.promote(append(cut, end), e) })
		return
	}

	command := &metav1.Command{Command: &metav1.Command_PromoteMirrors{PromoteMirrors: &metav1.PromoteMirrors{
		Topics: []*metav1.PromoteMirrors_Entry{{TopicId: c.topicID, Cut: cut}},
	}}}
	callOrRetry(c, raftcore.MetadataGroup, metadataRequest(command), retry, func(o raftcore.Outcome) {
		c.Logf("promotion at %v: %v", cut, o.Verdict)
		c.countIf(o.Verdict == raftcore.Accepted, e)
	})
}

// Promote promotes the topic, or repeats an earlier promotion.
func (w *Workload) Promote() { (&client{Workload: w}).promote(nil, PromotedWhenQuiet) }

// DescribeUnwritablePartition describes a partition without a producer's record, or returns "".
func (w *Workload) DescribeUnwritablePartition() string {
	for _, p := range w.partitions {
		if !p.hasProducedRecord {
			return fmt.Sprintf("group %d has no record from a producer", p.group)
		}
	}
	return ""
}

// topicOn returns the topic from the metadata of node n, and checks its cut. It returns nil if n is
// nil or has not loaded the topic.
func (w *Workload) topicOn(n Node) *metav1.Topic {
	if n == nil {
		return nil
	}

	t, _ := n.Metadata().Topic(w.topicID)
	if cut := t.GetMirror().GetCut(); len(cut) > 0 {
		if w.cut != nil && !slices.Equal(cut, w.cut) && !w.recoveryMayUndoPromotion {
			w.Failf("the cut changes", "from %v to %v", w.cut, cut)
		}
		w.cut = cut
	}
	return t
}

func (w *Workload) checkProducedRecord(p *mirroredPartition, offset int64) {
	p.hasProducedRecord = true
	switch {
	case w.cut == nil:
		w.Failf("a producer's batch is stored before the promotion", "group %d, offset %d", p.group, offset)
	case offset < w.cut[p.index] && !w.recoveryMayUndoPromotion:
		w.Failf("a producer's batch is stored below the cut", "group %d, offset %d, cut %v", p.group, offset, w.cut)
	}
}
