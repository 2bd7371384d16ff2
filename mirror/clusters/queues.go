package clusters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// QueuePair is a share group of the source, and the queue of that name in this cluster.
type QueuePair struct {
	source.Queue
	// Failure is why the queue cannot be copied completely, or nil.
	Failure error

	topics  []*multiraftv1.MirroredTopic // the following topics that the source's queue reads
	dropped []string                     // the following topics that only the copy still reads
	local   *multiraftv1.Queue           // nil if there is none
	states  map[convert.Partition]*multiraftv1.QueuePartition
	// isUsable is false if too little is known to change the queue here.
	isUsable bool
}

// PairQueues returns the queues that read a following topic at the source, or a copy of which does so
// here, and those that could not be read. selects is the filter with which atSource was listed.
func (c *Pair) PairQueues(
	ctx context.Context, atSource []source.Queue, following []*multiraftv1.MirroredTopic, selects func(string) bool,
) ([]*QueuePair, error) {
	if len(following) == 0 {
		return nil, nil
	}

	listCtx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	listed, err := c.Local.Queues().List(listCtx)
	if err != nil {
		return nil, err
	}

	topics := map[string]*multiraftv1.MirroredTopic{}
	for _, t := range following {
		topics[t.GetName()] = t
	}

	here, unlisted := map[string]*multiraftv1.Queue{}, map[string]bool{}
	for _, q := range listed {
		here[q.GetGroup()] = q
		if selects(q.GetGroup()) && len(copiedTopics(q, topics)) > 0 {
			unlisted[q.GetGroup()] = true
		}
	}
	for _, q := range atSource {
		delete(unlisted, q.Name)
	}

	var pairs []*QueuePair
	for _, q := range slices.Concat(atSource, c.Source.LookUpQueues(ctx, slices.Sorted(maps.Keys(unlisted)))) {
		if p := newQueuePair(q, here[q.Name], topics); len(p.topics)+len(p.dropped) > 0 || q.Err != nil {
			pairs = append(pairs, p)
		}
	}

	bounded.ForEach(ctx, pairs, func(ctx context.Context, _ int, p *QueuePair) error {
		p.Failure = cmp.Or(c.describeLocalQueue(ctx, p), p.Failure)
		return nil
	})
	return pairs, nil
}

// copiedTopics returns the names of the given topics in which q has a copied position.
func copiedTopics(q *multiraftv1.Queue, topics map[string]*multiraftv1.MirroredTopic) (names []string) {
	for _, t := range q.GetTopics() {
		if t.GetIsFromRestore() && topics[t.GetName()].GetTopicId() == t.GetTopicId() {
			names = append(names, t.GetName())
		}
	}
	return names
}

func newQueuePair(q source.Queue, local *multiraftv1.Queue, topics map[string]*multiraftv1.MirroredTopic) *QueuePair {
	p := &QueuePair{Queue: q, local: local, Failure: q.Err}
	if q.Err != nil {
		return p
	}

	for _, name := range slices.Sorted(maps.Keys(q.Topics)) {
		if t := topics[name]; t != nil {
			p.topics = append(p.topics, t)
		}
	}

	copied := copiedTopics(local, topics)
	if len(copied) == 0 && readsOtherTopics(local, q) {
		p.Failure = errQueueExists // its workers would get the jobs of another application
		return p
	}

	p.dropped = slices.DeleteFunc(copied, func(name string) bool { return q.Topics[name] })
	p.Failure, p.isUsable = q.PartialErr, true
	return p
}

func readsOtherTopics(local *multiraftv1.Queue, atSource source.Queue) bool {
	return slices.ContainsFunc(local.GetTopics(), func(t *multiraftv1.QueueTopic) bool {
		return !atSource.Topics[t.GetName()] && !t.GetConsumersOnly()
	})
}

func (c *Pair) describeLocalQueue(ctx context.Context, p *QueuePair) error {
	if p.local == nil || !p.isUsable {
		return nil
	}

	described, err := c.Local.Queues().Describe(ctx, p.Name)
	if err != nil {
		p.isUsable = false
		return err
	}

	p.states = map[convert.Partition]*multiraftv1.QueuePartition{}
	for _, state := range described.GetPartitions() {
		if state.GetError() == "" {
			p.states[convert.Partition{TopicID: state.GetTopicId(), Index: state.GetPartition()}] = state
		} else if p.reads(state.GetTopic()) {
			err = fmt.Errorf("describe partition %d of topic %s here: %s",
				state.GetPartition(), state.GetTopic(), state.GetError())
		}
	}
	return err
}

// reads reports whether the source's queue reads a following topic.
func (p *QueuePair) reads(topic string) bool {
	return slices.ContainsFunc(p.topics, func(t *multiraftv1.MirroredTopic) bool { return t.GetName() == topic })
}

// localTopic returns nil unless the queue here reads t.
func (p *QueuePair) localTopic(t *multiraftv1.MirroredTopic) *multiraftv1.QueueTopic {
	for _, read := range p.local.GetTopics() {
		if read.GetTopicId() == t.GetTopicId() {
			return read
		}
	}
	return nil
}

func (p *QueuePair) hasOtherSettings() bool {
	return p.Settings != nil && !maps.Equal(p.Settings, p.local.GetSettings())
}

// hidesFromWorkers reports whether only Kafka consumers receive t here, and all workers at the source.
func (p *QueuePair) hidesFromWorkers(t *multiraftv1.MirroredTopic) bool {
	return p.localTopic(t).GetConsumersOnly() && !p.ConsumersOnly[t.GetName()]
}

// startsToSet returns the start offsets in t that must change here. reached holds the source's start
// offsets whose jobs' output is known to be copied.
//
// A start offset rises only to a reached one, but falls immediately. A new copy thus starts at the
// beginning of the log, so that a failover skips no job even if the copier has never caught up.
func (p *QueuePair) startsToSet(t *multiraftv1.MirroredTopic, reached map[convert.Partition]int64) map[uint32]int64 {
	latest := map[uint32]int64{}
	for _, o := range p.Offsets {
		if o.Topic == t.GetName() {
			latest[uint32(o.Partition)] = o.Offset
		}
	}

	starts := map[uint32]int64{}
	isCopy := p.localTopic(t).GetIsFromRestore()
	for i := range t.GetPartitions() {
		at := convert.Partition{TopicID: t.GetTopicId(), Index: i}
		limit, isKnown := latest[i]
		state := p.states[at]
		want := min(limit, max(state.GetStartOffset(), reached[at]))

		switch {
		case !isCopy:
			starts[i] = min(limit, reached[at])
		case state == nil, !isKnown && p.PartialErr != nil:
		case max(want, state.GetLogStart()) != state.GetStartOffset():
			starts[i] = want
		}
	}
	return starts
}

// Observe returns the input of safety.Assess for a following topic, if the queue may read it.
func (p *QueuePair) Observe(t *multiraftv1.MirroredTopic) (_ safety.Queue, ok bool) {
	isDropped := slices.Contains(p.dropped, t.GetName())
	if p.Err == nil && !isDropped && !p.reads(t.GetName()) {
		return safety.Queue{}, false
	}

	q := safety.Queue{Name: p.Name, HasSourceMembers: p.HasMembers && p.Err == nil}
	if p.Failure != nil {
		q.Error = p.Failure.Error()
		q.NeedsOperator = Diagnose(p.Failure).NeedsOperator || errors.Is(p.Failure, client.QueueExists) ||
			errors.Is(p.Failure, kerr.GroupAuthorizationFailed)
		return q, true
	}

	local := p.localTopic(t)
	q.HasOwnPosition = local != nil && !local.GetIsFromRestore()
	q.IsOutdated = isDropped || p.hasOtherSettings() || p.hidesFromWorkers(t) || len(p.startsToSet(t, nil)) > 0
	return q, true
}

// ObserveQueues returns the input of safety.Assess for a following topic.
func ObserveQueues(pairs []*QueuePair, t *multiraftv1.MirroredTopic) (queues []safety.Queue) {
	for _, p := range pairs {
		if q, ok := p.Observe(t); ok {
			queues = append(queues, q)
		}
	}
	return queues
}

// RisksOfDeadRecords returns an obstacle if queues of the source keep dead records of a topic that their copies
// would count as finished. Starting a copy at the first of them would repeat every job since then.
//
// All queues share one obstacle, because a copier's report holds only a few risks per topic.
func RisksOfDeadRecords(queues []*QueuePair, topic string) safety.Risks {
	var names []string
	for _, q := range queues {
		if slices.Contains(q.WithDeadRecords, topic) {
			names = append(names, usertext.Word(q.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}

	what := fmt.Sprintf("queue %s would lose its dead records in topic %s", names[0], topic)
	if len(names) > 1 {
		what = fmt.Sprintf("%d queues would lose their dead records in topic %s: %s",
			len(names), topic, strings.Join(names, ", "))
	}

	return safety.Risks{{
		Severity: safety.Blocker,
		What:     what,
		Why:      "the source keeps them below the queue's start offset, and only that offset is copied",
		Try: "at the source, stop the workers and run mrctl queue retry, or give the queue a dead-letter topic and " +
			"mirror that too. To discard the records, run mrctl queue reset there with each partition's start offset",
	}}
}
