package source

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// brokerFetcher fetches from one broker. It outlives its goroutine, so that a failing partition
// does not fill the broker's cache with abandoned sessions.
type brokerFetcher struct {
	*Fetcher

	// These fields are guarded by fetcher.mu.
	subscriptions []*Subscription // the subscription that has waited longest comes first
	// isClaimed holds the partitions that a subscription owns. A request can list a partition only
	// once, so a new partitionCopier waits until its predecessor has ended.
	isClaimed map[TopicPartition]bool
	isRunning bool

	// These fields belong to the goroutine.
	session  fetchSession
	plan     fetchPlan // reused, because it has an element for every idle partition
	mustPoll bool      // the last fetch expected records, but received none
}

// run fetches until the broker has no subscriptions.
func (b *brokerFetcher) run() {
	for b.fetchSlots.Acquire(b.ctx, 1) == nil {
		start := time.Now()
		if !b.planFetch() {
			b.fetchSlots.Release(1)
			return
		}

		bytes, throttle := b.fetchPlanned()
		b.fetchSlots.Release(1)

		// Even after a large fetch, pause briefly so that the partitions can request their next
		// one.
		pause := max(time.Millisecond, throttle, b.chargeRateLimit(bytes))
		if bytes < PartitionFetchBytesMax/2 {
			pause = max(pause, fetchInterval-time.Since(start))
		}
		async.Sleep(b.ctx, pause)
	}
}

type fetchPlan struct {
	subscriptions []*Subscription
	positions     []FetchPosition
	limits        fetchLimits
}

// planFetch selects the partitions for the next fetch. If the broker has no subscriptions, it
// returns false, and the goroutine must end without using b again.
func (b *brokerFetcher) planFetch() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.removeClosed()
	if len(b.subscriptions) == 0 {
		b.plan = fetchPlan{}
		b.isRunning = false
		b.running--
		return false
	}

	plan := fetchPlan{subscriptions: b.plan.subscriptions[:0], positions: b.plan.positions[:0]}
	isBehind := false
	for _, s := range b.subscriptions {
		if s.isRequested && b.claimPartition(s) {
			plan.subscriptions = append(plan.subscriptions, s)
			plan.positions = append(plan.positions, s.position)
			isBehind = isBehind || s.position.Offset < s.readableEnd
		}
	}

	bytesMax := fetchBytesMax
	if b.bytesPerSecond > 0 {
		bytesMax = min(bytesMax, b.bytesPerSecond)
	}

	switch {
	case isBehind && !b.mustPoll:
		plan.limits = storedLimits(bytesMax)
	case len(plan.positions) < len(b.subscriptions) || b.running > concurrentFetchesMax:
		plan.limits = longPollLimits(fetchInterval, bytesMax)
	default:
		plan.limits = longPollLimits(IdleFetchWait, bytesMax)
	}

	b.plan = plan
	return true
}

func (b *brokerFetcher) removeClosed() {
	b.subscriptions = slices.DeleteFunc(b.subscriptions, func(s *Subscription) bool {
		if s.isClosed && s.ownsPartition {
			delete(b.isClaimed, s.position.TopicPartition)
		}
		return s.isClosed
	})
}

// claimPartition reports whether s may fetch its partition.
func (b *brokerFetcher) claimPartition(s *Subscription) bool {
	if !s.ownsPartition && !b.isClaimed[s.position.TopicPartition] {
		b.isClaimed[s.position.TopicPartition] = true
		s.ownsPartition = true
	}
	return s.ownsPartition
}

// fetchPlanned returns the size of the fetched records, and the broker's throttle time.
func (b *brokerFetcher) fetchPlanned() (bytes int, throttle time.Duration) {
	if len(b.plan.positions) == 0 {
		return 0, 0
	}

	results, throttle := b.session.fetch(b.ctx, b.source, b.plan.limits, b.plan.positions)
	served := map[*Subscription]bool{}
	bytes = b.deliverOrSplit(b.plan, results, served)
	b.moveToBack(served)

	// A source that lacks the records below its end must not cause a busy loop.
	b.mustPoll = b.plan.limits.bytesMin == 0 && bytes == 0
	return bytes, throttle
}

// deliverOrSplit adds the subscriptions that received records to served. If the response was too
// large, it fetches each half of the plan again, so that only the partition with the large batch
// fails.
func (b *brokerFetcher) deliverOrSplit(
	plan fetchPlan, results []FetchResult, served map[*Subscription]bool,
) (bytes int) {
	if half := len(results) / 2; half > 0 && errors.Is(results[0].Err, ErrResponseRejected) {
		for _, part := range []fetchPlan{
			{plan.subscriptions[:half], plan.positions[:half], plan.limits},
			{plan.subscriptions[half:], plan.positions[half:], plan.limits},
		} {
			// The Kafka client waits for the end of a throttle time before the next request.
			results, _ := b.source.fetch(b.ctx, storedLimits(plan.limits.bytesMax), part.positions)
			bytes += b.deliverOrSplit(part, results, served)
		}
		return bytes
	}

	for i, r := range results {
		b.deliver(plan.subscriptions[i], r)
		bytes += len(r.Batches)
		if _, hasWholeBatch := recordbatch.Size(r.Batches); hasWholeBatch {
			served[plan.subscriptions[i]] = true
		}
	}
	return bytes
}

// deliver passes a result to its subscription, unless the result has nothing new.
func (b *brokerFetcher) deliver(s *Subscription, r FetchResult) {
	if errors.Is(r.Err, errThrottled) {
		return
	}

	s.readableEnd = r.readableEnd()
	isUnchanged := r.Err == nil && len(r.Batches) == 0 && r.HighWatermark == s.highWatermark
	if isUnchanged || b.fetchedBytes.Acquire(b.ctx, r.memoryBytes()) != nil {
		return
	}

	s.highWatermark = r.HighWatermark
	if r.Err != nil {
		s.highWatermark = -1
	}

	// Without a copy, one slow partition would keep the whole response in memory.
	r.Batches = append([]byte(nil), r.Batches...)

	b.mu.Lock()
	defer b.mu.Unlock()

	if s.isClosed {
		b.Release(&r)
		return
	}
	s.isRequested = false
	s.Results <- r
}

// moveToBack gives the other partitions precedence in the next full request. Only the first
// partition with records is sure to receive a batch that exceeds the fetch size. Within a session,
// the broker does the same.
func (b *brokerFetcher) moveToBack(served map[*Subscription]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	others := slices.DeleteFunc(b.subscriptions, func(s *Subscription) bool { return served[s] })
	b.subscriptions = slices.AppendSeq(others, maps.Keys(served))
}
