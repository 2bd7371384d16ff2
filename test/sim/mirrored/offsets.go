package mirrored

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/mirror/convert"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// Both consumer groups commit offsets of partition 0 at the source. One also commits in the mirror.
const (
	stayingGroup = "stays"
	movingGroup  = "moves"
)

// sourceCommit is an offset commit at the source.
type sourceCommit struct {
	name   string // stored as the offset's metadata
	offset int64
	// precedingEnds holds, by partition, the end of the records that were written before the
	// commit.
	precedingEnds []int64
}

func (w *Workload) commitAtSource() {
	commit := &sourceCommit{
		name:   fmt.Sprint("source-", len(w.sourceCommits)),
		offset: w.partitions[0].source.lastStableOffset(),
	}
	for _, p := range w.partitions {
		commit.precedingEnds = append(commit.precedingEnds, p.source.end)
	}
	w.sourceCommits = append(w.sourceCommits, commit)
}

func (w *Workload) lastSourceCommit() *sourceCommit { return w.sourceCommits[len(w.sourceCommits)-1] }

// sourceCommitOf returns the commit of which o is a copy, or nil. It does not trust o.Copied.
func (w *Workload) sourceCommitOf(o *coordinatorv1.Committed) *sourceCommit {
	i := slices.IndexFunc(w.sourceCommits, func(c *sourceCommit) bool { return c.name == o.GetMetadata() })
	if i < 0 {
		return nil
	}
	return w.sourceCommits[i]
}

func (c *copier) takeCheckpoint() {
	commit := c.lastSourceCommit()
	offsets := []*multiraftv1.OffsetToCommit{{TopicId: c.topicID, Offset: commit.offset, Metadata: commit.name}}
	checkpoint := &convert.Checkpoint{
		Offsets:        map[string][]*multiraftv1.OffsetToCommit{stayingGroup: offsets, movingGroup: offsets},
		HighWatermarks: map[convert.Partition]int64{},
	}

	for _, p := range c.partitions {
		checkpoint.HighWatermarks[convert.Partition{TopicID: c.topicID, Index: p.index}] = p.source.end
	}
	c.storeWhenReached(checkpoint)
}

func (c *copier) progressOf(p convert.Partition) convert.Progress {
	return c.partitionCopiers[p.Index].progress
}

func (c *copier) storeWhenReached(checkpoint *convert.Checkpoint) {
	if !checkpoint.IsReached(c.progressOf) {
		c.CountEvent(CheckpointHeld)
		c.afterPause(func() { c.storeWhenReached(checkpoint) })
		return
	}

	c.copyOffsets(checkpoint, stayingGroup, func() {
		c.copyOffsets(checkpoint, movingGroup, func() { c.afterPause(c.takeCheckpoint) })
	})
}

// copyOffsets stores a consumer group's offsets, and then checks what the coordinator has.
func (c *copier) copyOffsets(checkpoint *convert.Checkpoint, group string, done func()) {
	r := &coordinator.CopyOffsetsRequest{Group: group}
	for _, o := range checkpoint.OffsetsToStore(group, c.progressOf) {
		r.Entries = append(r.Entries, &coordinatorv1.CopiedCommit_Entry{
			Offset: &coordinatorv1.Committed{TopicId: o.GetTopicId(), Offset: o.GetOffset(), Metadata: o.GetMetadata()},
		})
	}

	callOrRetry(&c.client, c.coordinatorGroup, func(n Node, reply func(bool, error)) {
		r.Reply = reply
		n.Dispatch(c.coordinatorGroup, &actors.ConsumerGroupRequest{Request: r})
	}, c.takeCheckpoint, func(hasMoved bool) {
		c.countIf(hasMoved, LocalCommitWon)
		c.fetchOffset(group, c.takeCheckpoint, func(*coordinatorv1.Committed) { done() })
	})
}

// fetchOffset reads and checks a consumer group's committed offset. done gets nil if there is none.
func (c *client) fetchOffset(group string, retry func(), done func(*coordinatorv1.Committed)) {
	mustBeLocal := group == movingGroup && c.consumer.hasCommitted

	callOrRetry(c, c.coordinatorGroup, func(n Node, reply func([]*coordinatorv1.Committed, error)) {
		r := &coordinator.OffsetFetchRequest{Group: group, Reply: reply}
		n.Dispatch(c.coordinatorGroup, &actors.ConsumerGroupRequest{Request: r})
	}, retry, func(offsets []*coordinatorv1.Committed) {
		var o *coordinatorv1.Committed
		if len(offsets) > 0 {
			o = offsets[0]
		}

		if commit := c.sourceCommitOf(o); commit != nil {
			c.checkCopiedOffset(commit, mustBeLocal)
		}
		if group == stayingGroup {
			c.stayingOffset = o
		}
		done(o)
	})
}

func (w *Workload) checkCopiedOffset(commit *sourceCommit, mustBeLocal bool) {
	w.CountEvent(CopiedOffsetFetched)
	if mustBeLocal {
		w.Failf("a copied commit replaces a local one", "the stored commit is %s", commit.name)
	}

	for i, p := range w.partitions {
		if p.highestEnd < commit.precedingEnds[i] && !p.hasEverDiverged {
			w.Failf("an offset is copied before its records", "%s follows offset %d of group %d, which ends at %d",
				commit.name, commit.precedingEnds[i], p.group, p.highestEnd)
		}
	}
}
