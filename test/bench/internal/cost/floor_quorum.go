package cost

import (
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// quorum commits a client's requests once a majority of the replicas has fsynced them.
type quorum struct {
	onCommitted func(requests int) // called with the number of newly committed requests, under mu

	mu        sync.Mutex
	stored    [harness.ServerCount]int // requests by replica
	committed int
}

// advance records that a replica has fsynced more requests.
func (q *quorum) advance(replica, requests int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.stored[replica] += requests
	sorted := q.stored
	slices.Sort(sorted[:])

	if median := sorted[len(sorted)/2]; median > q.committed {
		q.onCommitted(median - q.committed)
		q.committed = median
	}
}
