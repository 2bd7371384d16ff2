package consumergroups

import (
	"context"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	// publishInterval is the shortest time between two records with the same key.
	publishInterval = time.Second
	// publishRetryWaitMax limits the back-off after failures. Each attempt reads the whole partition.
	publishRetryWaitMax = 10 * time.Second
)

// Publisher copies the state of the coordinators that this node leads to the offsets topic, while that
// is turned on. Coordinator N has partition N. The coordinators never wait for the Publisher.
type Publisher struct {
	deps    *request.Deps
	openLog func(topicID uint64, partition uint32) OffsetsLog

	mu       sync.Mutex
	failures map[offsetsPartition]publishFailure
}

// offsetsPartition includes the topic ID, because the topic is new each time that it is turned on.
type offsetsPartition struct {
	topicID uint64
	number  uint32
}

// publishFailure describes consecutive failures to publish to one partition.
type publishFailure struct {
	since     time.Time
	lastError error
}

// NewPublisher returns the Publisher of a node. The caller must run it.
func NewPublisher(d *request.Deps, openLog func(topicID uint64, partition uint32) OffsetsLog) *Publisher {
	return &Publisher{deps: d, openLog: openLog, failures: map[offsetsPartition]publishFailure{}}
}

// Run publishes until ctx ends. Each partition has its own goroutine, so one without a leader does not
// delay the others.
func (p *Publisher) Run(ctx context.Context) {
	var writers sync.WaitGroup
	defer writers.Wait()

	ticker := time.NewTicker(publishInterval)
	defer ticker.Stop()

	running := map[offsetsPartition]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		led := p.ledCoordinators()
		for at, stop := range running {
			if led[at] == nil {
				stop()
				delete(running, at)
			}
		}

		for at, h := range led {
			if running[at] == nil {
				writerCtx, stop := context.WithCancel(ctx)
				running[at] = stop
				writers.Go(func() { p.runWriter(writerCtx, at, h) })
			}
		}
	}
}

// ledCoordinators returns the coordinators that this node leads, by their partitions of the offsets topic.
func (p *Publisher) ledCoordinators() map[offsetsPartition]*dispatch.ReplicaHandle {
	table := p.deps.Backend.Table()
	topic := table.Meta.OffsetsTopic()
	if topic == nil {
		return nil
	}

	led := map[offsetsPartition]*dispatch.ReplicaHandle{}
	for i, c := range table.Meta.Coordinators().GetPartitions() {
		if h, ok := ledReplica(table, raftcore.GroupID(c.GetGroupId())); ok {
			led[offsetsPartition{topic.GetTopicId(), uint32(i)}] = h
		}
	}
	return led
}

func (p *Publisher) runWriter(ctx context.Context, at offsetsPartition, h *dispatch.ReplicaHandle) {
	defer p.recordResult(at, time.Time{}, nil)

	w := &offsetsWriter{
		log: p.openLog(at.topicID, at.number),
		fetchChanges: func(ctx context.Context, mode coordinator.ChangesMode) (coordinator.ChangesPage, error) {
			return callCoordinator(ctx, p.deps, h,
				func(reply func(coordinator.ChangesPage, error)) coordinator.Request {
					return &coordinator.ChangesRequest{Mode: mode, Reply: reply}
				})
		},
	}

	for {
		meta := p.deps.Backend.Table().Meta
		began := time.Now()
		err := w.publish(ctx, func(id uint64) string {
			t, _ := meta.Topic(id) // a deleted topic is nil, and has no name
			return t.GetName()
		})

		wait := publishInterval
		if failingFor := p.recordResult(at, began, err); err != nil {
			wait = max(wait, min(failingFor/2, publishRetryWaitMax))
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// recordResult records the result of an attempt that began at the given time, and returns for how long
// the attempts have been failing.
func (p *Publisher) recordResult(at offsetsPartition, began time.Time, err error) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	if err == nil {
		delete(p.failures, at)
		return 0
	}

	if earlier, ok := p.failures[at]; ok {
		began = earlier.since
	}
	p.failures[at] = publishFailure{began, err}
	return time.Since(began)
}

// HealthNote reports the partition to which publishing has failed for the longest time. It returns nil
// if no partition is late.
func (p *Publisher) HealthNote() *multiraftv1.HealthReason {
	p.mu.Lock()
	defer p.mu.Unlock()

	var partition uint32
	oldest := publishFailure{since: time.Now()}
	for at, f := range p.failures {
		if f.since.Before(oldest.since) {
			partition, oldest = at.number, f
		}
	}
	return health.OffsetsTopicNote(p.deps.Backend.Node(), partition, time.Since(oldest.since), oldest.lastError)
}
