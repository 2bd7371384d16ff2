package main

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchSessionVersionMin      = 7
	fetchFromFollowerVersionMin = 11
	fetchByTopicIDVersionMin    = 13

	// noSessionEpoch is the SessionEpoch that requests a fetch without a session. If the request
	// has a session ID, the broker closes that session.
	noSessionEpoch   = -1
	unknownSessionID = 123456789
	largeFetchBytes  = 1 << 20

	// These special timestamps in a ListOffsets request select the log end offset, the log start
	// offset and the record with the highest timestamp.
	latestOffset       = -1
	earliestOffset     = -2
	maxTimestampOffset = -3
)

// fetchSession is the state of a test script's fetch session (KIP-227) with script.primaryBroker.
type fetchSession struct {
	id      int32 // the session ID, or 0 if no session is open
	epoch   int32 // the SessionEpoch of the next request
	version int16
}

// newFetchRequest returns a Fetch request that uses no fetch session and does not wait for records.
func newFetchRequest(version int16) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = version
	req.ReplicaID = -1
	req.MaxBytes = largeFetchBytes
	req.SessionEpoch = noSessionEpoch
	return req
}

func newFetchPartition(number int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = number
	p.FetchOffset = offset
	p.PartitionMaxBytes = largeFetchBytes
	return p
}

// fetchRequest returns a request for partitions of one topic, all from the same offset.
func fetchRequest(version int16, t *topic, offset int64, numbers ...int32) *kmsg.FetchRequest {
	req := newFetchRequest(version)
	topic := kmsg.FetchRequestTopic{Topic: t.name, TopicID: t.id}
	for _, number := range numbers {
		topic.Partitions = append(topic.Partitions, newFetchPartition(number, offset))
	}

	if len(numbers) > 0 {
		req.Topics = append(req.Topics, topic)
	}
	return req
}

// fetchAll fetches all records of a partition from its leader.
func fetchAll(s *script, t *topic, number int32) {
	s.send(routeToLeaderOf(t, number),
		fetchRequest(latestVersion(s, kmsg.Fetch), t, t.partitions[number].start, number))
}

func sendRandomFetch(s *script, version int16) {
	ensureRecords(s)
	inSession := s.session.id != 0 && chance(s, 60)
	if inSession {
		version = pickUsualOrUnusual(s, s.session.version, max(version, fetchSessionVersionMin))
	}

	to := pickLeaderRoute(s)
	byTopic := pickPartitions(s, version >= fetchByTopicIDVersionMin)
	req := newFetchRequest(version)

	// readsFollower is true if the request reads a partition from a follower. A Kafka follower's
	// high watermark lags by an unknown amount, so it returns an unpredictable number of records.
	// To keep those records from affecting anything else, such a request gets no size limit and
	// must leave no state for later requests.
	readsFollower := version >= fetchFromFollowerVersionMin &&
		slices.ContainsFunc(slices.Concat(byTopic...), func(t partitionRef) bool {
			return t.state() != nil && !t.isLedBy(to.broker)
		})
	limited := !readsFollower && !s.topics.brokerRewritesBatches && chance(s, 40)
	pickLimit := func() int32 {
		if !limited {
			return largeFetchBytes
		}
		return pick[int32](s, largeFetchBytes, math.MaxInt32, 0, 1, 100, 150, 200, 300)
	}

	req.MaxBytes = pickLimit()
	req.IsolationLevel = pick[int8](s, 0, 1)
	req.Rack = pickUsualOrUnusual(s, "", "rack1")
	req.MaxWaitMillis = pick[int32](s, 0, 10, -1)
	req.MinBytes = pick[int32](s, 0, 1, 1, largeFetchBytes, -1)

	for _, targets := range byTopic {
		topic := kmsg.FetchRequestTopic{Topic: targets[0].name, TopicID: targets[0].id}
		for _, t := range targets {
			p := newFetchPartition(t.number, pickOffset(s, t))
			p.PartitionMaxBytes = pickLimit()
			p.CurrentLeaderEpoch = pickCurrentEpoch(s, t)
			if state := t.state(); t.isLedBy(to.broker) {
				p.LastFetchedEpoch = pickUsualOrUnusual(s, -1, state.Epoch, state.Epoch,
					state.olderEpoch(), state.Epoch+1)
			} else if state != nil {
				p.FetchOffset = state.start
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
	}

	if version < fetchSessionVersionMin || readsFollower || to.broker != s.primaryBroker {
		s.send(to, req)
		return
	}

	if inSession {
		makeFetchIncremental(s, req)
	} else if chance(s, 50) {
		req.SessionID = pick(s, 0, s.session.id)
		req.SessionEpoch = 0
	}

	sendSessionFetch(s, req)
}

// makeFetchIncremental turns req into an incremental fetch (KIP-227) in the fetch session
// s.session. It sometimes uses a wrong session ID or epoch on purpose.
func makeFetchIncremental(s *script, req *kmsg.FetchRequest) {
	req.SessionID = pickUsualOrUnusual(s, s.session.id, unknownSessionID)
	req.SessionEpoch = pickUsualOrUnusual(s, s.session.epoch, s.session.epoch+1, noSessionEpoch)
	if chance(s, 40) {
		req.Topics = nil
	}

	if chance(s, 30) {
		for _, targets := range pickPartitions(s, req.Version >= fetchByTopicIDVersionMin) {
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{
				Topic:      targets[0].name,
				TopicID:    targets[0].id,
				Partitions: partitionNumbers(targets),
			})
		}
	}
}

// sendSessionFetch sends a Fetch request to s.primaryBroker, and updates the fetch session
// s.session from the response.
func sendSessionFetch(s *script, req *kmsg.FetchRequest) {
	resp, ok := s.send(s.routeToLeader(), req).(*kmsg.FetchResponse)
	switch {
	case !ok || resp.ErrorCode != 0:
	case resp.SessionID != 0:
		s.session = fetchSession{id: resp.SessionID, epoch: req.SessionEpoch + 1, version: req.Version}
	case req.SessionID == s.session.id:
		s.session = fetchSession{}
	}
}

func listOffsetsRequest(version int16, t *topic, number int32, timestamp int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{
		Version:       version,
		ReplicaID:     -1,
		TimeoutMillis: adminTimeoutMillis,
		Topics: []kmsg.ListOffsetsRequestTopic{
			{
				Topic: t.name,
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{
					Partition:          number,
					CurrentLeaderEpoch: -1,
					Timestamp:          timestamp,
				}},
			}},
	}
}

func sendRandomListOffsets(s *script, version int16) {
	ensureRecords(s)
	req := &kmsg.ListOffsetsRequest{
		Version:        version,
		ReplicaID:      -1,
		IsolationLevel: pick[int8](s, 0, 1),
		TimeoutMillis:  adminTimeoutMillis,
	}

	for _, targets := range pickPartitions(s, false) {
		topic := kmsg.ListOffsetsRequestTopic{Topic: targets[0].name}
		for _, t := range targets {
			// The values from -4 to -6 select offsets in tiered storage.
			timestamp := pick(s, latestOffset, earliestOffset, baseTimestamp+s.rand.Int64N(110),
				baseTimestamp+s.rand.Int64N(50))
			if chance(s, 35) {
				timestamp = pick[int64](s, maxTimestampOffset, maxTimestampOffset, -4, -5, -6, -7, 0, math.MaxInt64)
			}

			if timestamp == maxTimestampOffset && s.topics.brokerRewritesBatches {
				// Do not ask for the record with the highest timestamp. When the broker assigns the
				// timestamps, two batches can tie by chance, so the result would depend on timing.
				timestamp = latestOffset
			}

			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{
				Partition:          t.number,
				CurrentLeaderEpoch: pickCurrentEpoch(s, t),
				Timestamp:          timestamp,
			})
		}
		req.Topics = append(req.Topics, topic)
	}

	s.send(pickLeaderRoute(s), req)
}

func sendRandomOffsetForLeaderEpoch(s *script, version int16) {
	ensureRecords(s)
	req := &kmsg.OffsetForLeaderEpochRequest{Version: version, ReplicaID: -1}
	for _, targets := range pickPartitions(s, false) {
		topic := kmsg.OffsetForLeaderEpochRequestTopic{Topic: targets[0].name}
		for _, t := range targets {
			p := kmsg.OffsetForLeaderEpochRequestTopicPartition{
				Partition:          t.number,
				CurrentLeaderEpoch: pickCurrentEpoch(s, t),
			}
			if state := t.state(); state != nil {
				p.LeaderEpoch = pick(s, state.Epoch, pickUsualOrUnusual(s, state.olderEpoch(), state.Epoch+1, -1))
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
	}
	s.send(pickLeaderRoute(s), req)
}
