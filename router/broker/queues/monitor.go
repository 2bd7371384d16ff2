package queues

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

const (
	monitorInterval = time.Second
	// describeIntervalMax bounds the effect of a request that is applied after its timeout.
	describeIntervalMax = 2 * time.Minute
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
	describedAt  time.Time
	// requests counts those that may have changed the state. The counts reflect describedRequests of
	// them, and wasAttended means that some came since the description before.
	requests, describedRequests uint64
	wasAttended                 bool

	// probed is the queue's start at the latest probe.
	probed position

	isDescribing, isWritingDeadLetters bool
	deadLetterError                    string
	refused                            refusedRecords
}

type position struct {
	subscription, epoch uint64
	offset              int64
}

// isAtRest reports whether only appends and truncations can have outdated the counts. Locks and delays
// change without a request.
func (r *report) isAtRest(t *target) bool {
	c := r.counts
	return c != nil && r.subscription == t.subscription && r.requests == r.describedRequests && !r.wasAttended &&
		c.GetLocked()+c.GetDelayed() == 0 && !r.hasDeadLetters() &&
		(c.GetOldestMs() != 0 || c.GetStartOffset() == c.GetHighWatermark()) // the store can lag
}

// addAppends brings the counts of a backlog at rest up to date without a request to the replica. It
// reports whether that was possible.
func (r *report) addAppends(published *actors.PublishedStatus) bool {
	c, log := r.counts, published.StoredBounds()
	start := position{r.subscription.ID, r.subscription.Epoch, c.GetStartOffset()}
	if r.probed != start || c.GetWaiting() == 0 || c.GetTerm() != published.Load().Term ||
		int64(log.LogStart) != c.GetLogStart() || time.Since(r.describedAt) > describeIntervalMax {
		return false
	}

	if added := int64(log.HighWatermark) - c.GetHighWatermark(); added > 0 {
		r.counts = proto.CloneOf(c)
		r.counts.HighWatermark += added
		r.counts.Waiting += added
	}
	return true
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

func (p *localPartition) countRequest() { p.updateReport(func(r *report) { r.requests++ }) }

// clearReportedLosses updates the counts before the monitor does, so that the caller's next health check passes.
func (p *localPartition) clearReportedLosses() {
	p.updateReport(func(r *report) {
		r.requests++
		if r.counts != nil {
			r.counts = proto.CloneOf(r.counts)
			r.counts.Expired = 0
		}
	})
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
		isOfThisTerm := r.counts != nil && r.counts.GetTerm() == p.replica.Status.Load().Term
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
				h, ok := table.Replica(raftcore.GroupID(p.GetGroupId()))
				if !ok || h.Status.Load().Summarize().Leads == 0 {
					continue
				}

				t := target{
					Partition: Partition{topic.GetTopicId(), int32(i)},
					group:     group,
					topic:     topic,
					raftGroup: h.Group,
				}
				t.subscription, _ = subscriptionOf(group, topic, uint32(i))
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

		s.batches.removeIdle()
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
	applied := p.replica.Status.Load().Applied
	last := p.loadReport()
	if last.isDescribing || last.isAtRest(t) && last.applied == applied {
		return
	}
	if last.isAtRest(t) && last.addAppends(p.replica.Status) {
		p.updateReport(func(r *report) { r.counts = last.counts })
		return
	}

	p.updateReport(func(r *report) { r.isDescribing = true })
	m.describeSlots <- struct{}{}
	m.tasks.Go(func() {
		// After an error the partition has no counts until a later round. Health reports the
		// causes, which are a missing leader or a failed replica.
		resp, _ := m.service.describe(ctx, p.replica, t, share.Describe{})
		probed := m.probeIfUnattended(ctx, t, p, resp.GetPartition(), &last)
		<-m.describeSlots

		mustWrite := false
		p.updateReport(func(r *report) {
			r.isDescribing = false
			r.counts = resp.GetPartition()
			r.subscription = t.subscription
			r.applied = applied
			r.describedAt = time.Now()
			r.describedRequests = last.requests
			r.wasAttended = last.requests != last.describedRequests
			r.probed = probed

			mustWrite = r.hasDeadLetters() && !r.isWritingDeadLetters
			r.isWritingDeadLetters = r.isWritingDeadLetters || mustWrite
		})
		if mustWrite {
			m.writeDeadLetters(ctx, t, p)
		}
	})
}

// probeIfUnattended reads the first waiting offset once, if no worker does. A transaction marker
// would otherwise count as a backlog, and later as a lost record. It returns the new report.probed.
func (m *monitor) probeIfUnattended(
	ctx context.Context, t *target, p *localPartition, counts *multiraftv1.QueuePartition, last *report,
) position {
	start := position{t.subscription.ID, t.subscription.Epoch, counts.GetStartOffset()}
	if counts.GetWaiting() == 0 || counts.GetLocked() > 0 || last.requests != last.describedRequests ||
		start == last.probed || m.service.checkDiskSpace() != nil || t.group.AwaitsPromotion(t.topic) {
		return last.probed
	}

	res, err := query(ctx, m.service, t, func(reply func(share.Reservation, error)) share.Request {
		return &share.Reserve{Owner: m.service.NewOwner(), RecordsMax: 1, PrefersNew: true, IsProbe: true, Reply: reply}
	})
	if err != nil || len(res.Deliveries) == 0 {
		return last.probed
	}

	// No worker would use a cached copy of this batch.
	src := share.Source{NowMillis: res.NowMillis}
	c, readErr := m.service.collect(ctx, p.replica, t, src, res.Deliveries, 1, false)
	c.Batches = nil // free them while the settlement waits
	err = m.service.run(ctx, t, func(reply func(error)) share.Request {
		return res.NewSettle(share.Findings{Empty: c.Empty, Delayed: c.Delayed}, reply)
	})
	if len(c.Empty)+len(c.Delayed) > 0 {
		p.countRequest()
	}
	if cmp.Or(readErr, err) != nil {
		return last.probed // a worker's fetch reports the error
	}
	return start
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
