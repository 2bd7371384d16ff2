package source

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request with one of these session epochs lists all its partitions.
const (
	epochNewSession = 0
	epochNoSession  = -1
)

// fetchSession is the client side of a fetch session (KIP-227) with one broker. Within a session,
// requests and responses omit the partitions that have not changed. The type hides that from its
// caller, which passes all positions and receives a result for each.
//
// The zero value starts a session with its first request. It is not safe for concurrent use.
type fetchSession struct {
	id, epoch  int32 // for the next request
	usesNames  bool
	partitions map[TopicPartition]*sessionPartition // as the broker has them
	requests   uint64                               // counts the requests
}

type sessionPartition struct {
	position    FetchPosition
	lastRequest uint64
	// unchanged is the result if a response omits the partition.
	unchanged FetchResult
}

// fetch is like Cluster.fetch. A partition may occur only once in positions.
func (s *fetchSession) fetch(
	ctx context.Context, source *Cluster, limits fetchLimits, positions []FetchPosition,
) (results []FetchResult, throttle time.Duration) {
	req, partitions := s.nextRequest(limits, positions)
	resp, err := source.sendFetch(ctx, positions[0].Leader.Broker, req)
	if err != nil {
		// The broker may or may not have applied the request, so only a full request is safe.
		s.epoch = epochNewSession
		if req.SessionEpoch != epochNewSession && isSessionError(err) {
			return s.fetch(ctx, source, limits, positions)
		}
		return failedResults(err, positions), 0
	}

	s.advance(resp)
	if isThrottled(resp) {
		return failedResults(errThrottled, positions), throttleOf(resp)
	}

	received := indexFetchResponse(resp, positions)
	results = make([]FetchResult, len(positions))
	for i, p := range partitions {
		if r := received[p.position.TopicPartition]; r != nil {
			results[i] = newFetchResult(r, p.position)
			p.unchanged = results[i].withoutRecords()
			continue
		}

		results[i] = p.unchanged
		if results[i].Err != nil {
			// A broker must list a partition that is new or has failed, so the session is broken.
			results[i].Err = p.position.fetchError(errPartitionOmitted)
			s.epoch = epochNewSession
		}
	}
	return results, throttleOf(resp)
}

func isSessionError(err error) bool {
	return errors.Is(err, kerr.FetchSessionIDNotFound) || errors.Is(err, kerr.InvalidFetchSessionEpoch) ||
		errors.Is(err, kerr.FetchSessionTopicIDError)
}

// nextRequest updates the session, and returns the request that does the same at the broker. It
// also returns the session's partition for each position.
func (s *fetchSession) nextRequest(limits fetchLimits, positions []FetchPosition) (fetchRequest, []*sessionPartition) {
	usesNames := lacksTopicID(positions)
	if s.epoch == epochNewSession || usesNames != s.usesNames {
		s.epoch = epochNewSession
		s.usesNames = usesNames
		s.partitions = make(map[TopicPartition]*sessionPartition, len(positions))
	}

	s.requests++
	partitions := make([]*sessionPartition, len(positions))
	var changed []FetchPosition
	for i, position := range positions {
		p := s.partitions[position.TopicPartition]
		switch {
		case p == nil:
			p = &sessionPartition{unchanged: FetchResult{Err: errPartitionOmitted}}
			s.partitions[position.TopicPartition] = p
		case p.position.TopicID != position.TopicID: // the topic was created again
			s.epoch = epochNewSession
			return s.nextRequest(limits, positions)
		}

		if p.position != position {
			changed = append(changed, position)
		}
		p.position = position
		p.lastRequest = s.requests
		partitions[i] = p
	}

	req := newFetchRequest(limits, changed)
	req.usesNames = usesNames
	req.SessionID = s.id // a full request closes the previous session
	req.SessionEpoch = s.epoch
	if len(s.partitions) > len(positions) {
		req.ForgottenTopics = s.removeUnrequested()
	}
	return req, partitions
}

// removeUnrequested removes the partitions that the latest request lacks, and returns them.
func (s *fetchSession) removeUnrequested() (forgotten []kmsg.FetchRequestForgottenTopic) {
	indexByTopic := map[string]int{}
	for key, p := range s.partitions { // order does not matter
		if p.lastRequest == s.requests {
			continue
		}
		delete(s.partitions, key)

		i, ok := indexByTopic[key.Topic]
		if !ok || forgotten[i].TopicID != p.position.TopicID {
			i = len(forgotten)
			indexByTopic[key.Topic] = i
			topic := kmsg.FetchRequestForgottenTopic{Topic: key.Topic, TopicID: p.position.TopicID}
			forgotten = append(forgotten, topic)
		}
		forgotten[i].Partitions = append(forgotten[i].Partitions, key.Partition)
	}
	return forgotten
}

// advance sets the ID and the epoch for the next request. A throttled request uses up its epoch
// too.
func (s *fetchSession) advance(resp *kmsg.FetchResponse) {
	s.id = resp.SessionID
	s.epoch = s.epoch%math.MaxInt32 + 1
	if s.id == 0 { // the broker has refused or closed the session
		s.epoch = epochNewSession
	}
}
