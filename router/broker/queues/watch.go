package queues

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// localQueue is what this node's fetches of one queue share.
type localQueue struct {
	fetches  atomic.Int64 // fetches in progress
	peekers  peekers
	nextNode atomic.Uint32 // rotates the node at which Receive starts

	// mu also guards the fields of the localPartitions. Replicas take it, so no method of a PublishedStatus
	// may be called while it is held.
	mu         sync.Mutex
	changed    chan struct{}
	partitions map[*dispatch.ReplicaHandle]*localPartition
}

func (s *Service) localQueue(name string) *localQueue {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.queues[name] == nil {
		s.queues[name] = &localQueue{
			partitions: map[*dispatch.ReplicaHandle]*localPartition{},
			peekers:    peekers{offers: make(chan offer), isRunning: map[raftcore.NodeID]bool{}},
		}
	}
	return s.queues[name]
}

// nextChange returns a channel that is closed when a watched partition changes.
func (q *localQueue) nextChange() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.changed == nil {
		q.changed = make(chan struct{})
	}
	return q.changed
}

func (q *localQueue) partition(h *dispatch.ReplicaHandle) *localPartition {
	q.mu.Lock()
	defer q.mu.Unlock()

	p := q.partitions[h]
	if p == nil {
		p = &localPartition{queue: q, replica: h}
		p.records.Watcher = p
		p.locks.Watcher = p
		q.partitions[h] = p
	}
	return p
}

// localPartition is one queue's view of a local replica.
type localPartition struct {
	queue          *localQueue
	replica        *dispatch.ReplicaHandle
	records, locks actors.Watch

	changes uint64
	idle    idlePeriod
	report  report
}

// idlePeriod records that a partition has no available record until a time or its next change.
type idlePeriod struct {
	subscription share.Subscription
	changes      uint64
	until        time.Time
}

// ReplicaChanged implements actors.Watcher.
func (p *localPartition) ReplicaChanged(visible bool) {
	if !visible {
		return
	}

	q := p.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	p.changes++
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}

// watch subscribes to the next change. The result has a time only if the partition is known to be
// idle. Otherwise the caller can ask the replica, set the time, and call setIdle.
func (p *localPartition) watch(s share.Subscription) idlePeriod {
	// The count is read first, so that a notification that ends the watches outdates the result.
	p.queue.mu.Lock()
	current := idlePeriod{subscription: s, changes: p.changes}
	if p.idle.changes == p.changes && p.idle.subscription == s {
		current = p.idle
	}
	p.queue.mu.Unlock()

	p.replica.Status.Watch(&p.records)
	p.replica.Status.WatchShareGroups(&p.locks)
	return current
}

func (p *localPartition) setIdle(idle idlePeriod) {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	p.idle = idle
}

// removeUnused frees the state of deleted queues and stopped replicas.
func (s *Service) removeUnused() {
	var unused []*localPartition

	s.mu.Lock()
	table := s.deps.Backend.Table()
	for name, q := range s.queues { // the order does not matter
		_, exists := table.Meta.ShareGroup(name)
		if !exists {
			delete(s.queues, name)
		}

		q.mu.Lock()
		for h, p := range q.partitions { // the order does not matter
			if current, _ := table.Replica(h.Group); !exists || current != h {
				delete(q.partitions, h)
				unused = append(unused, p)
			}
		}
		q.mu.Unlock()
	}
	s.mu.Unlock()

	for _, p := range unused {
		p.replica.Status.Unwatch(&p.records)
		p.replica.Status.UnwatchShareGroups(&p.locks)
		p.ReplicaChanged(true)
	}
}
