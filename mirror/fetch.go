package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/sleep"
	"github.com/multiraftd/multiraftd/mirror/convert"
)

const (
	fetchBytesMax          = 4 << 20
	partitionFetchBytesMax = 1 << 20
	readCommitted          = 1
	// firstFetchVersionWithIDs is the first version of Fetch that identifies topics by ID.
	firstFetchVersionWithIDs = 13
	// storedFetchWait is how long a broker may take to read records that exist. Kafka 3.6 and 3.7
	// cancel a read from tiered storage after the request's maximum wait.
	storedFetchWait = 10 * time.Second
	// throttledResponseTimeout is how long fetchStored waits for one response. A broker reads no
	// request from a connection during the throttle time of an earlier request.
	throttledResponseTimeout = 10 * time.Minute
)

var errPartitionOmitted = errors.New("the response omits the partition")

type fetchPosition struct {
	sourcePartition
	offset int64
}

func (p fetchPosition) fetchError(cause error) error {
	return fmt.Errorf("fetch from broker %d of the source: %w", p.leader.broker, cause)
}

type fetchResult struct {
	convert.Fetched
	lastStableOffset int64
	err              error
}

// readableEnd returns the offset below which the source can return records.
func (r *fetchResult) readableEnd() int64 {
	if r.lastStableOffset < 0 {
		return r.HighWatermark
	}
	return r.lastStableOffset
}

func (r *fetchResult) withoutRecords() fetchResult {
	return fetchResult{convert.Fetched{HighWatermark: r.HighWatermark}, r.lastStableOffset, r.err}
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
func (s *sourceCluster) fetch(
	ctx context.Context, limits fetchLimits, positions []fetchPosition,
) (results []fetchResult, throttle time.Duration) {
	resp, err := s.sendFetch(ctx, positions[0].leader.broker, newFetchRequest(limits, positions))
	if err != nil {
		return failedResults(err, positions), 0
	}
	if isThrottled(resp) {
		return failedResults(errThrottled, positions), throttleOf(resp)
	}

	received := indexFetchResponse(resp, positions)
	for _, p := range positions {
		results = append(results, newFetchResult(received[p.topicPartition], p))
	}
	return results, throttleOf(resp)
}

// reconnectsMax limits how often fetchStored repeats a request whose connection has closed.
const reconnectsMax = 3

// fetchStored reads records that a partition already has, outside the copier's fetch loop. It waits
// while the broker enforces a quota, until ctx ends.
func (s *sourceCluster) fetchStored(ctx context.Context, position fetchPosition, bytesMax int) fetchResult {
	limits := storedLimits(bytesMax)
	limits.responseTimeout = throttledResponseTimeout

	for reconnects := 0; ; {
		results, throttle := s.fetch(ctx, limits, []fetchPosition{position})
		r := results[0]

		// A rejected response closes its connection, which can fail the next request too.
		if kgo.IsRetryableBrokerErr(r.err) && !needsSkip(r.err) && ctx.Err() == nil && reconnects < reconnectsMax {
			reconnects++
			continue
		}

		// Under a quota, multiraftd returns the partition's offsets without its records.
		isWithheld := throttle > 0 && r.err == nil && len(r.Batches) == 0 && position.offset < r.readableEnd()
		if !isWithheld && !errors.Is(r.err, errThrottled) {
			return r
		}

		if !sleep.For(ctx, max(throttle, fetchInterval)) {
			return fetchResult{err: position.fetchError(fmt.Errorf("%w: %w", errThrottled, ctx.Err()))}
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

func newFetchRequest(limits fetchLimits, positions []fetchPosition) fetchRequest {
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
		if i == 0 || positions[i-1].topic != p.topic || positions[i-1].topicID != p.topicID {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic, TopicID: p.topicID})
		}

		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition = p.partition
		rp.CurrentLeaderEpoch = p.leader.epoch
		rp.FetchOffset = p.offset
		rp.PartitionMaxBytes = partitionFetchBytesMax
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}
	return fetchRequest{req, lacksTopicID(positions), limits.responseTimeout}
}

func lacksTopicID(positions []fetchPosition) bool {
	return slices.ContainsFunc(positions, func(p fetchPosition) bool { return p.topicID == [16]byte{} })
}

// sendFetch sets no deadline, because the Kafka client first waits for the end of a throttle time,
// which has no limit. The client's own timeouts apply to connecting, writing and reading.
func (s *sourceCluster) sendFetch(ctx context.Context, broker int32, req fetchRequest) (*kmsg.FetchResponse, error) {
	received, err := s.client.Broker(int(broker)).Request(ctx, req)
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

func failedResults(err error, positions []fetchPosition) []fetchResult {
	return slices.Repeat([]fetchResult{{err: positions[0].fetchError(err)}}, len(positions))
}

func indexFetchResponse(
	resp *kmsg.FetchResponse, positions []fetchPosition,
) map[topicPartition]*kmsg.FetchResponseTopicPartition {
	nameByID := map[[16]byte]string{}
	for i, p := range positions {
		if i == 0 || positions[i-1].topicID != p.topicID {
			nameByID[p.topicID] = p.topic
		}
	}

	received := map[topicPartition]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		if resp.Version >= firstFetchVersionWithIDs {
			t.Topic = nameByID[t.TopicID]
		}
		for i := range t.Partitions {
			received[topicPartition{t.Topic, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	return received
}

func newFetchResult(p *kmsg.FetchResponseTopicPartition, position fetchPosition) fetchResult {
	switch {
	case p == nil:
		return fetchResult{err: position.fetchError(errPartitionOmitted)}
	case p.ErrorCode != 0:
		return fetchResult{err: position.fetchError(kerr.ErrorForCode(p.ErrorCode))}
	}

	r := fetchResult{
		Fetched:          convert.Fetched{Batches: p.RecordBatches, HighWatermark: p.HighWatermark},
		lastStableOffset: p.LastStableOffset,
	}
	for _, a := range p.AbortedTransactions {
		r.Aborted = append(r.Aborted, convert.AbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	return r
}

// handleOutOfRange passes the bounds of the source's log to a cursor whose fetch was out of range.
func (s *sourceCluster) handleOutOfRange(
	ctx context.Context, p sourcePartition, cursor *convert.Cursor,
) ([]convert.Item, error) {
	starts, err := s.listOffsets(ctx, logStart, p)
	if err != nil {
		return nil, err
	}

	ends, err := s.listOffsets(ctx, highWatermark, p)
	if err != nil {
		return nil, err
	}
	return cursor.HandleOutOfRange(starts[p.topicPartition], ends[p.topicPartition])
}
