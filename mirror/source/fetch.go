package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/mirror/convert"
)

const (
	fetchBytesMax = 4 << 20
	// PartitionFetchBytesMax is the most that a request asks for from one partition.
	PartitionFetchBytesMax = 1 << 20
	readCommitted          = 1
	// firstFetchVersionWithIDs is the first version of Fetch that identifies topics by ID.
	firstFetchVersionWithIDs = 13
	// storedFetchWait is how long a broker may take to read records that exist. Kafka 3.6 and 3.7
	// cancel a read from tiered storage after the request's maximum wait.
	storedFetchWait = 10 * time.Second
	// throttledResponseTimeout is how long FetchStored waits for one response. A broker reads no
	// request from a connection during the throttle time of an earlier request.
	throttledResponseTimeout = 10 * time.Minute
)

var errPartitionOmitted = errors.New("the response omits the partition")

// FetchPosition is the offset at which a fetch reads a partition.
type FetchPosition struct {
	LedPartition
	Offset int64
}

func (p FetchPosition) fetchError(cause error) error {
	return fmt.Errorf("fetch from broker %d of the source: %w", p.Leader.Broker, cause)
}

// FetchResult is the part of a Fetch response for one partition, or the error in fetching it.
type FetchResult struct {
	convert.Fetched
	LastStableOffset int64
	Err              error
}

// readableEnd returns the offset below which the source can return records.
func (r *FetchResult) readableEnd() int64 {
	if r.LastStableOffset < 0 {
		return r.HighWatermark
	}
	return r.LastStableOffset
}

func (r *FetchResult) withoutRecords() FetchResult {
	return FetchResult{convert.Fetched{HighWatermark: r.HighWatermark}, r.LastStableOffset, r.Err}
}

// fetchLimits holds the parameters of a Fetch request that apply to all its partitions.
type fetchLimits struct {
	bytesMin, bytesMax int
	wait               time.Duration
	responseTimeout    time.Duration // in addition to wait and to the Kafka client's own timeout
}

// longPollLimits returns the limits for a request that waits for new records.
func longPollLimits(wait time.Duration, bytesMax int) fetchLimits {
	return fetchLimits{bytesMin: 1, bytesMax: bytesMax, wait: wait}
}

// storedLimits returns the limits for a request that waits only for a slow read. Without a minimum
// size, the broker responds immediately if there is nothing to read.
func storedLimits(bytesMax int) fetchLimits {
	return fetchLimits{bytesMax: bytesMax, wait: storedFetchWait}
}

// fetch sends one Fetch request, without a session, for partitions that have the same leader. It
// returns a result for each, and the time for which the broker accepts no further request. The
// request carries the leader epochs, so it fails for a partition whose leader may have lost
// records.
func (s *Cluster) fetch(
	ctx context.Context, limits fetchLimits, positions []FetchPosition,
) (results []FetchResult, throttle time.Duration) {
	resp, err := s.sendFetch(ctx, positions[0].Leader.Broker, newFetchRequest(limits, positions))
	if err != nil {
		return failedResults(err, positions), 0
	}
	if isThrottled(resp) {
		return failedResults(errThrottled, positions), throttleOf(resp)
	}

	received := indexFetchResponse(resp, positions)
	for _, p := range positions {
		results = append(results, newFetchResult(received[p.TopicPartition], p))
	}
	return results, throttleOf(resp)
}

// reconnectsMax limits how often FetchStored repeats a request whose connection has closed.
const reconnectsMax = 3

// FetchStored reads records that a partition already has, outside the copier's fetch loop. It waits
// while the broker enforces a quota, until ctx ends.
func (s *Cluster) FetchStored(ctx context.Context, position FetchPosition, bytesMax int) FetchResult {
	limits := storedLimits(bytesMax)
	limits.responseTimeout = throttledResponseTimeout

	for reconnects := 0; ; {
		results, throttle := s.fetch(ctx, limits, []FetchPosition{position})
		r := results[0]

		// A rejected response closes its connection, which can fail the next request too.
		if kgo.IsRetryableBrokerErr(r.Err) && !NeedsSkip(r.Err) && ctx.Err() == nil && reconnects < reconnectsMax {
			reconnects++
			continue
		}

		// Under a quota, multiraftd returns the partition's offsets without its records.
		isWithheld := throttle > 0 && r.Err == nil && len(r.Batches) == 0 && position.Offset < r.readableEnd()
		if !isWithheld && !errors.Is(r.Err, errThrottled) {
			return r
		}

		if !async.Sleep(ctx, max(throttle, fetchInterval)) {
			return FetchResult{Err: position.fetchError(fmt.Errorf("%w: %w", errThrottled, ctx.Err()))}
		}
	}
}

// fetchRequest is a Fetch request with its own limits on the version and on the response time.
type fetchRequest struct {
	*kmsg.FetchRequest
	usesNames       bool
	responseTimeout time.Duration
}

// MaxVersion keeps the request at a version with topic names if necessary. A broker offers the
// later versions even if its inter.broker.protocol.version is too old for topic IDs.
func (r fetchRequest) MaxVersion() int16 {
	if r.usesNames {
		return firstFetchVersionWithIDs - 1
	}
	return r.FetchRequest.MaxVersion()
}

// Timeout implements kmsg.TimeoutRequest. The Kafka client adds it to its timeout for the response.
func (r fetchRequest) Timeout() int32 {
	return r.MaxWaitMillis + int32(r.responseTimeout.Milliseconds())
}

func newFetchRequest(limits fetchLimits, positions []FetchPosition) fetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionEpoch = epochNoSession
	req.IsolationLevel = readCommitted
	req.MaxWaitMillis = int32(limits.wait.Milliseconds())
	req.MinBytes = int32(limits.bytesMin)
	req.MaxBytes = int32(limits.bytesMax)

	// The broker fills the response in the order of the request, so the order must be kept even if
	// that lists a topic twice. The Java consumer does the same.
	for i, p := range positions {
		if i == 0 || positions[i-1].Topic != p.Topic || positions[i-1].TopicID != p.TopicID {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: p.TopicID})
		}

		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition = p.Partition
		rp.CurrentLeaderEpoch = p.Leader.epoch
		rp.FetchOffset = p.Offset
		rp.PartitionMaxBytes = PartitionFetchBytesMax
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}
	return fetchRequest{req, lacksTopicID(positions), limits.responseTimeout}
}

func lacksTopicID(positions []FetchPosition) bool {
	return slices.ContainsFunc(positions, func(p FetchPosition) bool { return p.TopicID == [16]byte{} })
}

// sendFetch sets no deadline, because the Kafka client first waits for the end of a throttle time,
// which has no limit. The client's own timeouts apply to connecting, writing and reading.
func (s *Cluster) sendFetch(ctx context.Context, broker int32, req fetchRequest) (*kmsg.FetchResponse, error) {
	kafkatag.AppendTimes.Mark(&req.UnknownTags)
	received, err := s.Client.Broker(int(broker)).Request(ctx, req)
	if err != nil {
		return nil, err
	}

	resp := received.(*kmsg.FetchResponse)
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

func isThrottled(resp *kmsg.FetchResponse) bool {
	return len(resp.Topics) == 0 && resp.ThrottleMillis > 0
}

// throttleOf returns how long the client must wait. Brokers before Kafka 2.0 delay the response
// instead.
func throttleOf(resp *kmsg.FetchResponse) time.Duration {
	millis, clientWaits := resp.Throttle()
	if !clientWaits {
		return 0
	}
	return time.Duration(millis) * time.Millisecond
}

func failedResults(err error, positions []FetchPosition) []FetchResult {
	return slices.Repeat([]FetchResult{{Err: positions[0].fetchError(err)}}, len(positions))
}

func indexFetchResponse(
	resp *kmsg.FetchResponse, positions []FetchPosition,
) map[TopicPartition]*kmsg.FetchResponseTopicPartition {
	nameByID := map[[16]byte]string{}
	for i, p := range positions {
		if i == 0 || positions[i-1].TopicID != p.TopicID {
			nameByID[p.TopicID] = p.Topic
		}
	}

	received := map[TopicPartition]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		if resp.Version >= firstFetchVersionWithIDs {
			t.Topic = nameByID[t.TopicID]
		}
		for i := range t.Partitions {
			received[TopicPartition{t.Topic, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	return received
}

func newFetchResult(p *kmsg.FetchResponseTopicPartition, position FetchPosition) FetchResult {
	switch {
	case p == nil:
		return FetchResult{Err: position.fetchError(errPartitionOmitted)}
	case p.ErrorCode != 0:
		return FetchResult{Err: position.fetchError(kerr.ErrorForCode(p.ErrorCode))}
	}

	r := FetchResult{
		Fetched:          convert.Fetched{Batches: p.RecordBatches, HighWatermark: p.HighWatermark},
		LastStableOffset: p.LastStableOffset,
	}
	for _, a := range p.AbortedTransactions {
		r.Aborted = append(r.Aborted, convert.AbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	return r
}

// HandleOutOfRange passes the bounds of the source's log to a cursor whose fetch was out of range.
func (s *Cluster) HandleOutOfRange(
	ctx context.Context, p LedPartition, cursor *convert.Cursor,
) ([]convert.Item, error) {
	starts, err := s.ListOffsets(ctx, LogStart, p)
	if err != nil {
		return nil, err
	}

	ends, err := s.ListOffsets(ctx, HighWatermark, p)
	if err != nil {
		return nil, err
	}
	return cursor.HandleOutOfRange(starts[p.TopicPartition], ends[p.TopicPartition])
}

// HasOpenTransaction reports whether the last stable offset is below the high watermark.
func (r *FetchResult) HasOpenTransaction() bool {
	return r.Err == nil && r.LastStableOffset >= 0 && r.LastStableOffset < r.HighWatermark
}

// AwaitsTransactionAt reports whether an open transaction keeps a copy from advancing beyond end.
func (r *FetchResult) AwaitsTransactionAt(end int64) bool {
	return r.Err == nil && r.LastStableOffset >= 0 && r.LastStableOffset <= end && end < r.HighWatermark
}
