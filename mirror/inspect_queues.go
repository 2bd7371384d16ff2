package mirror

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// inspectQueues must run before the source's high watermarks are read, which then cover the output of
// the finished jobs.
func (in *inspector) inspectQueues(ctx context.Context, r *inspection) {
	var following []*multiraftv1.MirroredTopic
	for _, t := range r.following() {
		following = append(following, t.MirroredTopic)
	}
	if len(following) == 0 || in.omissions.NoQueues {
		return
	}

	selects := in.newGroupSelector(r).mayMatter
	listed, err := in.Source.ListGroups(ctx, selects)
	if err == nil {
		r.queues, err = in.PairQueues(ctx, in.Source.ReadQueues(ctx, listed), following, selects)
	}
	in.ValidateQueues(ctx, r.queues)

	for _, t := range r.following() {
		t.Queues = clusters.ObserveQueues(r.queues, t.MirroredTopic)
		t.DeadRecords = clusters.RisksOfDeadRecords(r.queues, t.GetName())
		if err != nil {
			t.Errors = append(t.Errors, clusters.RiskOfError("the queues cannot be read", t.GetName(), err))
		}
	}
}

// copyQueues copies what the copier has not copied yet, and returns what it could not copy. It raises
// start offsets only if isComplete, which means that all records of the source are here.
func (p *promoter) copyQueues(ctx context.Context, r *inspection, isComplete bool) (failed safety.Risks) {
	topics := map[string]*inspectedTopic{}
	for _, t := range r.following() {
		topics[t.GetName()] = t
	}

	reached := clusters.OffsetsByName{}
	for _, q := range r.queues {
		for _, o := range q.Offsets {
			if t := topics[o.Topic]; isComplete && t != nil && uint(o.Partition) < uint(len(t.partitions())) {
				end := t.partitions()[o.Partition].End
				reached.Add(q.Name, t.GetTopicId(), int(o.Partition), min(o.Offset, end), "")
			}
		}
	}

	p.CopyQueues(ctx, r.queues, reached)
	isCopied := func(q *clusters.QueuePair) bool { return q.Failure == nil }
	unfinished := slices.DeleteFunc(slices.Clone(r.queues), isCopied)
	for _, t := range r.following() {
		queues := clusters.ObserveQueues(unfinished, t.MirroredTopic)
		failed = append(failed, safety.AssessQueues(t.GetName(), queues)...)
	}
	return failed.Obstacles()
}
