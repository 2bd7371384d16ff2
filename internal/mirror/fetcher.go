package mirror

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	// fetchedBytesMax limits the records that have been fetched but not yet stored.
	fetchedBytesMax = 32 << 20
	// concurrentFetchesMax limits the responses that are in memory before they count against that
	// limit.
	concurrentFetchesMax = 8
	// idleFetchWait is how long a broker may wait for records. It is shortened to fetchInterval
	// while a partition or another broker is waiting for its next fetch.
	idleFetchWait = 500 * time.Millisecond
	// fetchInterval is the shortest time between small fetches. It trades lag for fewer appends.
	fetchInterval = 10 * time.Millisecond
	// abortedTransactionBytes is the size of a convert.AbortedTransaction.
	abortedTransactionBytes = 16
)

// fetcher fetches for all partitions, with one goroutine per source broker.
type fetcher struct {
	ctx            context.Context
	source         *sourceCluster
	bytesPerSecond int // 0 means no limit
	fetchedBytes   *semaphore.Weighted
	fetchSlots     *semaphore.Weighted
	goroutines     sync.WaitGroup

	mu       sync.Mutex
	byBroker map[int32][]*subscription // the subscription that has waited longest comes first
	resumeAt time.Time                 // the earliest time for the next fetch, under the rate limit
}

// subscription connects one partition to the goroutine of its leader. Each call of request yields
// one value on results, whose memory the receiver must release.
type subscription struct {
	fetcher *fetcher
	results chan fetchResult

	// These fields are guarded by fetcher.mu.
	position      fetchPosition
	isRequested   bool
	isClosed      bool
	highWatermark int64 // as of the last result
}

func newFetcher(ctx context.Context, source *sourceCluster, bytesPerSecond int) *fetcher {
	return &fetcher{
		ctx:            ctx,
		source:         source,
		bytesPerSecond: bytesPerSecond,
		fetchedBytes:   semaphore.NewWeighted(fetchedBytesMax),
		fetchSlots:     semaphore.NewWeighted(concurrentFetchesMax),
		byBroker:       map[int32][]*subscription{},
	}
}

// subscribe starts to fetch at position. The caller must close the subscription.
func (f *fetcher) subscribe(position fetchPosition) *subscription {
	s := &subscription{
		fetcher:       f,
		results:       make(chan fetchResult, 1),
		position:      position,
		isRequested:   true,
		highWatermark: -1,
	}
	broker := position.leader.broker

	f.mu.Lock()
	defer f.mu.Unlock()

	if _, isRunning := f.byBroker[broker]; !isRunning {
		f.goroutines.Go(func() { f.runBroker(broker) })
	}
	f.byBroker[broker] = append(f.byBroker[broker], s)
	return s
}

// request asks for the next result that has records, an error or a new high watermark.
func (s *subscription) request(offset int64) {
	s.fetcher.mu.Lock()
	defer s.fetcher.mu.Unlock()

	s.position.offset = offset
	s.isRequested = true
}

func (s *subscription) close() {
	s.fetcher.mu.Lock()
	defer s.fetcher.mu.Unlock()

	s.isClosed = true
	select {
	case r := <-s.results:
		s.fetcher.release(&r)
	default:
	}
}

func (r *fetchResult) memoryBytes() int64 {
	return int64(min(len(r.Batches)+len(r.Aborted)*abortedTransactionBytes, fetchedBytesMax))
}

func (f *fetcher) release(r *fetchResult) { f.fetchedBytes.Release(r.memoryBytes()) }

// runBroker fetches from a broker until it has no subscriptions.
func (f *fetcher) runBroker(broker int32) {
	for f.fetchSlots.Acquire(f.ctx, 1) == nil {
		start := time.Now()
		bytes, hasSubscriptions := f.fetchOnce(broker)
		f.fetchSlots.Release(1)
		if !hasSubscriptions {
			return
		}

		// Even after a large fetch, pause briefly so that the partitions can request their next
		// one.
		pause := max(time.Millisecond, f.chargeRateLimit(bytes))
		if bytes < partitionFetchBytesMax/2 {
			pause = max(pause, fetchInterval-time.Since(start))
		}
		sleep(f.ctx, pause)
	}
}

func (f *fetcher) fetchOnce(broker int32) (bytes int, hasSubscriptions bool) {
	plan, hasSubscriptions := f.planFetch(broker)
	if len(plan.positions) == 0 {
		return 0, hasSubscriptions
	}

	served := map[*subscription]bool{}
	bytes = f.fetchAndDeliver(plan, served)
	f.moveToBack(broker, served)
	return bytes, true
}

// fetchAndDeliver adds the subscriptions that received records to served. If the response is too
// large, it fetches each half of the plan again, so that only the partition with the large batch
// fails.
func (f *fetcher) fetchAndDeliver(plan fetchPlan, served map[*subscription]bool) (bytes int) {
	bytesMax := fetchBytesMax
	if f.bytesPerSecond > 0 {
		bytesMax = min(bytesMax, f.bytesPerSecond)
	}

	results := f.source.fetch(f.ctx, plan.wait, bytesMax, plan.positions...)
	if half := len(results) / 2; half > 0 && errors.Is(results[0].err, source.ErrResponseRejected) {
		first := fetchPlan{subscriptions: plan.subscriptions[:half], positions: plan.positions[:half]}
		second := fetchPlan{subscriptions: plan.subscriptions[half:], positions: plan.positions[half:]}
		return f.fetchAndDeliver(first, served) + f.fetchAndDeliver(second, served)
	}

	for i, r := range results {
		f.deliver(plan.subscriptions[i], r)
		bytes += len(r.Batches)
		if _, hasWholeBatch := recordbatch.Size(r.Batches); hasWholeBatch {
			served[plan.subscriptions[i]] = true
		}
	}
	return bytes
}

type fetchPlan struct {
	subscriptions []*subscription
	positions     []fetchPosition
	wait          time.Duration
}

// planFetch selects the partitions for the next fetch. If the broker has no subscriptions, it
// forgets the broker and returns false.
func (f *fetcher) planFetch(broker int32) (plan fetchPlan, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	all := slices.DeleteFunc(f.byBroker[broker], func(s *subscription) bool { return s.isClosed })
	f.byBroker[broker] = all
	if len(all) == 0 {
		delete(f.byBroker, broker)
		return plan, false
	}

	for _, s := range all {
		if s.isRequested {
			plan.subscriptions = append(plan.subscriptions, s)
			plan.positions = append(plan.positions, s.position)
		}
	}

	plan.wait = idleFetchWait
	if len(plan.positions) < len(all) || len(f.byBroker) > concurrentFetchesMax {
		plan.wait = fetchInterval
	}
	return plan, true
}

func (f *fetcher) deliver(s *subscription, r fetchResult) {
	if errors.Is(r.err, errThrottled) || f.fetchedBytes.Acquire(f.ctx, r.memoryBytes()) != nil {
		return
	}

	// Without a copy, one slow partition would keep the whole response in memory.
	r.Batches = append([]byte(nil), r.Batches...)

	f.mu.Lock()
	defer f.mu.Unlock()

	if s.isClosed || r.err == nil && len(r.Batches) == 0 && r.HighWatermark == s.highWatermark {
		f.release(&r)
		return
	}

	s.isRequested = false
	s.highWatermark = r.HighWatermark
	if r.err != nil {
		s.highWatermark = -1
	}
	s.results <- r
}

// moveToBack gives the other partitions precedence in the next fetch. Only the first partition with
// records is sure to receive a batch that exceeds the fetch size.
func (f *fetcher) moveToBack(broker int32, served map[*subscription]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	all := slices.DeleteFunc(f.byBroker[broker], func(s *subscription) bool { return served[s] })
	f.byBroker[broker] = slices.AppendSeq(all, maps.Keys(served))
}

// chargeRateLimit counts fetched bytes, and returns how long to wait before the next fetch.
func (f *fetcher) chargeRateLimit(bytes int) time.Duration {
	if f.bytesPerSecond == 0 || bytes == 0 {
		return 0
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	// Allow a burst of one second, which also covers the time that the fetch took.
	if earliest := time.Now().Add(-time.Second); f.resumeAt.Before(earliest) {
		f.resumeAt = earliest
	}
	f.resumeAt = f.resumeAt.Add(time.Duration(bytes) * time.Second / time.Duration(f.bytesPerSecond))
	return time.Until(f.resumeAt)
}
