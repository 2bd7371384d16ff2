package source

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
	// IdleFetchWait is how long a broker may wait for records. It is shortened to fetchInterval
	// while a partition or another broker is waiting for its next fetch.
	IdleFetchWait = 500 * time.Millisecond
	// fetchInterval is the shortest time between small fetches. It trades lag for fewer appends.
	fetchInterval = 10 * time.Millisecond
	// abortedTransactionBytes is the size of a convert.AbortedTransaction.
	abortedTransactionBytes = 16
)

// Fetcher fetches for all partitions, with one goroutine per source broker.
type Fetcher struct {
	ctx            context.Context
	source         *Cluster
	bytesPerSecond int // 0 means no limit
	fetchedBytes   *semaphore.Weighted
	fetchSlots     *semaphore.Weighted
	goroutines     sync.WaitGroup

	mu       sync.Mutex
	byBroker map[int32]*brokerFetcher
	running  int       // the number of brokers that have a goroutine
	resumeAt time.Time // the earliest time for the next fetch, under the rate limit
}

// Subscription connects one partition to the goroutine of its leader. Each call of request yields
// one value on results, whose memory the receiver must release.
type Subscription struct {
	fetcher *Fetcher
	Results chan FetchResult

	// These fields are guarded by fetcher.mu.
	position    FetchPosition
	isRequested bool
	isClosed    bool

	// These fields belong to the broker's goroutine.
	ownsPartition bool
	highWatermark int64 // as of the last result
	readableEnd   int64 // as of the last response
}

// NewFetcher returns a Fetcher that runs until ctx ends. If bytesPerSecond is 0, it has no rate
// limit.
func NewFetcher(ctx context.Context, source *Cluster, bytesPerSecond int) *Fetcher {
	return &Fetcher{
		ctx:            ctx,
		source:         source,
		bytesPerSecond: bytesPerSecond,
		fetchedBytes:   semaphore.NewWeighted(fetchedBytesMax),
		fetchSlots:     semaphore.NewWeighted(concurrentFetchesMax),
		byBroker:       map[int32]*brokerFetcher{},
	}
}

// Wait returns when the goroutines of f have ended. The context of NewFetcher must have ended.
func (f *Fetcher) Wait() { f.goroutines.Wait() }

// Subscribe starts to fetch at position. The caller must close the subscription.
func (f *Fetcher) Subscribe(position FetchPosition) *Subscription {
	s := &Subscription{
		fetcher:       f,
		Results:       make(chan FetchResult, 1),
		position:      position,
		isRequested:   true,
		highWatermark: -1,
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	b := f.byBroker[position.Leader.Broker]
	if b == nil {
		b = &brokerFetcher{Fetcher: f, isClaimed: map[TopicPartition]bool{}}
		f.byBroker[position.Leader.Broker] = b
	}
	if !b.isRunning {
		b.isRunning = true
		f.running++
		f.goroutines.Go(b.run)
	}

	b.subscriptions = append(b.subscriptions, s)
	return s
}

// Request asks for the next result that has records, an error or a new high watermark.
func (s *Subscription) Request(offset int64) {
	s.fetcher.mu.Lock()
	defer s.fetcher.mu.Unlock()

	s.position.Offset = offset
	s.isRequested = true
}

// Close ends the subscription, and releases a result that was not received.
func (s *Subscription) Close() {
	s.fetcher.mu.Lock()
	defer s.fetcher.mu.Unlock()

	s.isClosed = true
	select {
	case r := <-s.Results:
		s.fetcher.Release(&r)
	default:
	}
}

func (r *FetchResult) memoryBytes() int64 {
	return int64(min(len(r.Batches)+len(r.Aborted)*abortedTransactionBytes, fetchedBytesMax))
}

// Release returns the memory of a received result to the limit of f.
func (f *Fetcher) Release(r *FetchResult) { f.fetchedBytes.Release(r.memoryBytes()) }

// chargeRateLimit counts fetched bytes, and returns how long to wait before the next fetch.
func (f *Fetcher) chargeRateLimit(bytes int) time.Duration {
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
