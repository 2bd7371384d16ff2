package actors

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// concurrentSearchesMax limits the index searches that run on a node. The disk budget does not cover
// the index, so thousands of partitions could otherwise fill the disk's queue ahead of an fsync.
const concurrentSearchesMax = 4

// SearchQueue runs the index searches of a node's replicas, a few at a time and in order of arrival.
// The zero value is ready for use, and a nil SearchQueue has no limit.
type SearchQueue struct {
	mu      sync.Mutex
	running int
	waiting []func()
}

// run runs job and then the jobs that arrive meanwhile, or queues it if too many are running.
func (q *SearchQueue) run(job func()) {
	if q == nil {
		job()
		return
	}

	for job = q.admit(job); job != nil; job = q.takeNext() {
		job()
	}
}

func (q *SearchQueue) admit(job func()) func() {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.running == concurrentSearchesMax {
		q.waiting = append(q.waiting, job)
		return nil
	}

	q.running++
	return job
}

func (q *SearchQueue) takeNext() func() {
	q.mu.Lock()
	defer q.mu.Unlock()

	if len(q.waiting) == 0 {
		q.running--
		return nil
	}

	job := q.waiting[0]
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
	return job
}

// searchInBackground is readInBackground for reads of the index. It skips the search if the replica
// stops while the search is queued, so that a long queue does not delay the node's shutdown.
func (m *sharedState) searchInBackground(p diskbudget.Priority, read func(store.View) error, done func(error)) {
	job := m.newReadJob(p, read, done)
	m.runInBackground(func() {
		m.cfg.Searches.run(func() {
			if !m.cfg.Status.Stopped() {
				job()
			}
		})
	})
}
