package mirror

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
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
	byBroker map[int32]*brokerFetcher
	running  int       // the number of brokers that have a goroutine
	resumeAt time.Time // the earliest time for the next fetch, under the rate limit
}

// subscription connects one partition to the goroutine of its leader. Each call of request yields
// one value on results, whose memory the receiver must release.
type subscription struct {
	fetcher *fetcher
	results chan fetchResult

	// These fields are guarded by fetcher.mu.
	position    fetchPosition
	isRequested bool
	isClosed    bool

	// These fields belong to the broker's goroutine.
	ownsPartition bool
	highWatermark int64 // as of the last result
	readableEnd   int64 // as of the last response
}

func newFetcher(ctx context.Context, source *sourceCluster, bytesPerSecond int) *fetcher {
	return &fetcher{
		ctx:            ctx,
		source:         source,
		bytesPerSecond: bytesPerSecond,
		fetchedBytes:   semaphore.NewWeighted(fetchedBytesMax),
		fetchSlots:     semaphore.NewWeighted(concurrentFetchesMax),
		byBroker:       map[int32]*brokerFetcher{},
	}
}

// wait returns when the goroutines of f have ended. The context of newFetcher must have ended.
func (f *fetcher) wait() { f.goroutines.Wait() }

// subscribe starts to fetch at position. The caller must close the subscription.
func (f *fetcher) subscribe(position fetchPosition) *subscription {
	s := &subscription{
		fetcher:       f,
		results:       make(chan fetchResult, 1),
		position:      position,
		isRequested:   true,
		highWatermark: -1,
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	b := f.byBroker[position.leader.broker]
	if b == nil {
		b = &brokerFetcher{fetcher: f, isClaimed: map[topicPartition]bool{}}
		f.byBroker[position.leader.broker] = b
	}
	if !b.isRunning {
		b.isRunning = true
		f.running++
		f.goroutines.Go(b.run)
	}

	b.subscriptions = append(b.subscriptions, s)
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
