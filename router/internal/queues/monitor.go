package queues

import (
	"context"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

const (
	monitorInterval = time.Second
	// Each partition's work runs by itself, so that a slow one delays no other. These limit the
	// total.
	concurrentDescribesMax   = 64
	concurrentDeadLettersMax = 8
)

// report is the monitor's knowledge of a partition that this node leads.
type report struct {
	counts       *multiraftv1.QueuePartition // immutable; nil before the first description
	subscription share.Subscription
	applied      raftcore.Index
	// fetches counts those that may have locked records. The counts reflect describedFetches of them.
	fetches, describedFetches uint64

	isDescribing, isWritingDeadLetters bool
	deadLetterError                    string
	refused                            refusedRecords
}

// isCurrent reports whether the counts still hold. Only locks and delays change without a Raft
// entry.
func (r *report) isCurrent(t *target, applied raftcore.Index) bool {
	c := r.counts
	return c != nil && r.subscription == t.subscription && r.applied == applied &&
		r.fetches == r.describedFetches && c.GetLocked()+c.GetDelayed() == 0 && !r.hasDeadLetters() &&
		(c.GetOldestMs() != 0 || c.GetStartOffset() == c.GetHighWatermark()) // the store can lag
}

func (r *report) hasDeadLetters() bool {
	return r.counts.GetDead() > 0 && r.subscription.Settings.DeadLetterTopic != ""
}

func (p *localPartition) loadReport() report {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	return p.report
}

func (p *localPartition) updateReport(update func(*report)) {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	update(&p.report)
}

// LocalState holds a queue's counts in one partition.
type LocalState struct {
	Group string
	*multiraftv1.QueuePartition
}

// LocalStates returns the counts of the partitions that this node leads, which are about a second
// old. The caller must not modify them.
func (s *Service) LocalStates() (states []LocalState) {
	for t, p := range s.ledPartitions {
		r := p.loadReport()
		isOfThisTerm := r.counts != nil && r.counts.GetTerm() == p.replica.Board.Load().Term
		if isOfThisTerm && r.subscription.ID == t.subscription.ID {
			states = append(states, LocalState{t.group.GetName(), r.counts})
		}
	}
	return states
}

// ledPartitions yields the partitions of all queues that this node leads.
func (s *Service) ledPartitions(yield func(*target, *localPartition) bool) {
	table := s.deps.Backend.Table()
	for _, group := range table.Meta.ShareGroups() {
		for _, topic := range topicsOf(table, group) {
			for i, p := range topic.GetPartitions() {
				h, ok := table.Hosted(raftcore.GroupID(p.GetGroupId()))
				if !ok || h.Board.Load().Standing().Leads == 0 {
					continue
				}

				t := target{
					Partition: Partition{topic.GetTopicId(), int32(i)},
					group:     group,
					topic:     topic,
					raftGroup: h.Group,
				}
				t.subscription, _ = group.Subscription(t.TopicID, uint32(i))
				if !yield(&t, s.localQueue(group.GetName()).partition(h)) {
					return
				}
			}
		}
	}
}

// Run measures the queues and writes their dead letters, until ctx ends. Describing a partition
// also starts its subscription, so the losses of a queue are counted even if it has no workers.
func (s *Service) Run(ctx context.Context) {
	m := monitor{
		service:         s,
		describeSlots:   make(chan struct{}, concurrentDescribesMax),
		deadLetterSlots: make(chan struct{}, concurrentDeadLettersMax),
	}
	defer m.tasks.Wait()

	ticker := time.NewTicker(monitorInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		s.inflated.clear()
		s.removeUnused()
		for t, p := range s.ledPartitions {
			m.startDescribe(ctx, t, p)
		}
	}
}

type monitor struct {
	service                        *Service
	tasks                          sync.WaitGroup
	describeSlots, deadLetterSlots chan struct{}
}

func (m *monitor) startDescribe(ctx context.Context, t *target, p *localPartition) {
	applied := p.replica.Board.Load().Applied
	last := p.loadReport()
	if last.isDescribing || last.isCurrent(t, applied) {
		return
	}

	p.updateReport(func(r *report) { r.isDescribing = true })
	m.describeSlots <- struct{}{}
	m.tasks.Go(func() {
		// After an error the partition has no counts until a later round. Health reports the
		// causes, which are a missing leader or a failed replica.
		resp, _ := m.service.describe(ctx, p.replica, t, false)
		<-m.describeSlots

		mustWrite := false
		p.updateReport(func(r *report) {
			r.isDescribing = false
			r.counts = resp.GetPartition()
			r.subscription = t.subscription
			r.applied = applied
			r.describedFetches = last.fetches

			mustWrite = r.hasDeadLetters() && !r.isWritingDeadLetters
			r.isWritingDeadLetters = r.isWritingDeadLetters || mustWrite
		})
		if mustWrite {
			m.writeDeadLetters(ctx, t, p)
		}
	})
}

func (m *monitor) writeDeadLetters(ctx context.Context, t *target, p *localPartition) {
	m.deadLetterSlots <- struct{}{}
	defer func() { <-m.deadLetterSlots }()

	w := deadLetterWriter{service: m.service, target: t, replica: p.replica, refused: p.loadReport().refused}
	err := w.run(ctx)

	p.updateReport(func(r *report) {
		r.isWritingDeadLetters = false
		r.refused = w.refused
		r.deadLetterError = ""
		if err != nil {
			r.deadLetterError = err.Error()
		}
	})
}
