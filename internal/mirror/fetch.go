package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/mirror/convert"
)

const (
	fetchBytesMax          = 4 << 20
	partitionFetchBytesMax = 1 << 20
	readCommitted          = 1
	// firstFetchVersionWithIDs is the first version of Fetch that identifies topics by ID.
	firstFetchVersionWithIDs = 13
)

type fetchPosition struct {
	sourcePartition
	offset int64
}

type fetchResult struct {
	convert.Fetched
	lastStableOffset int64
	err              error
}

// fetch sends one Fetch request for partitions that have the same leader, and returns a result for
// each. The request carries the leader epochs, so it fails for a partition whose leader may have
// lost records.
func (s *sourceCluster) fetch(
	ctx context.Context, wait time.Duration, bytesMax int, positions ...fetchPosition,
) []fetchResult {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	results := make([]fetchResult, len(positions))
	broker := positions[0].leader.broker
	resp, err := newFetchRequest(wait, bytesMax, positions).RequestWith(ctx, s.client.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil && len(resp.Topics) == 0 && resp.ThrottleMillis > 0 {
		err = errThrottled
	}

	var received map[topicPartition]*kmsg.FetchResponseTopicPartition
	if err == nil {
		received = indexFetchResponse(resp, positions)
	}

	for i, p := range positions {
		results[i] = newFetchResult(received[p.topicPartition], err)
		if results[i].err != nil {
			results[i].err = fmt.Errorf("fetch from broker %d of the source: %w", broker, results[i].err)
		}
	}
	return results
}

// fetchStored reads records that a partition already has, outside the copier's fetch loop. It waits
// while the broker enforces a quota, until ctx ends.
func (s *sourceCluster) fetchStored(ctx context.Context, position fetchPosition, bytesMax int) fetchResult {
	for {
		r := s.fetch(ctx, 0, bytesMax, position)[0]
		if !errors.Is(r.err, errThrottled) || !sleep(ctx, fetchInterval) {
			return r
		}
	}
}

func newFetchRequest(wait time.Duration, bytesMax int, positions []fetchPosition) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionEpoch = -1 // no fetch session
	req.IsolationLevel = readCommitted
	req.MaxWaitMillis = int32(wait.Milliseconds())
	req.MinBytes = 1
	req.MaxBytes = int32(bytesMax)

	// The broker fills the response in the order of the request, so the order must be kept even if
	// that lists a topic twice. The Java consumer does the same.
	for i, p := range positions {
		if i == 0 || positions[i-1].topic != p.topic {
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
	return req
}

func indexFetchResponse(
	resp *kmsg.FetchResponse, positions []fetchPosition,
) map[topicPartition]*kmsg.FetchResponseTopicPartition {
	nameByID := map[[16]byte]string{}
	for _, p := range positions {
		nameByID[p.topicID] = p.topic
	}

	received := make(map[topicPartition]*kmsg.FetchResponseTopicPartition, len(positions))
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

func newFetchResult(p *kmsg.FetchResponseTopicPartition, requestErr error) fetchResult {
	switch {
	case requestErr != nil:
		return fetchResult{err: requestErr}
	case p == nil:
		return fetchResult{err: errors.New("the response omits the partition")}
	}

	r := fetchResult{
		Fetched:          convert.Fetched{Batches: p.RecordBatches, HighWatermark: p.HighWatermark},
		lastStableOffset: p.LastStableOffset,
		err:              kerr.ErrorForCode(p.ErrorCode),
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
