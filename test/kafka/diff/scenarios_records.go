package main

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var recordScenarios = []scriptSpec{
	{name: "scenario/batch-defects", run: batchDefectsScenario, hasIndependentRequests: true},
	{name: "scenario/batch-size", run: batchSizeScenario},
	{name: "scenario/codecs", run: codecsScenario},
	{name: "scenario/compression-type", run: compressionTypeScenario},
	{name: "scenario/log-append-time", run: logAppendTimeScenario},
	{name: "scenario/timestamp-bounds", run: timestampBoundsScenario},
	{name: "scenario/timestamp-search", run: timestampSearchScenario},
	{name: "scenario/idempotence", run: idempotenceScenario},
	{name: "scenario/unknown-producer", run: unknownProducerScenario, hasIndependentRequests: true},
	{name: "scenario/concurrent-producers", run: concurrentProducersScenario},
	{name: "scenario/fetch-limits", run: fetchLimitsScenario},
	{name: "scenario/fetch-wait", run: fetchWaitScenario},
	{name: "scenario/fetch-session", run: fetchSessionScenario},
	{name: "scenario/leader-change", run: leaderChangeScenario},
}

// veryLongFetchWaitMillis is a Fetch wait time longer than the test's responseTimeout. If a broker
// waits when it should respond early, the test records a missing response.
const veryLongFetchWaitMillis = 60_000

// batchDefectsScenario sends each defective batch to a partition of its own.
func batchDefectsScenario(s *script) {
	t := s.topics.create("a", int32(len(batchDefects)))
	for i, defect := range batchDefects {
		s.annotateNextRequest(defect.name)
		s.send(routeToLeaderOf(t, int32(i)),
			produceRequest(latestVersion(s, kmsg.Produce), t, int32(i), defect.encode(newBatch(1, 2))))
	}
}

// batchSizeScenario sends batches of exactly the topic's size limit, and one byte more.
func batchSizeScenario(s *script) {
	sized := func(valueBytes int) *batch {
		b := newBatch(1)
		b.records[0].Value = bytes.Repeat([]byte("v"), valueBytes)
		return b
	}

	t := s.topics.create("a", 1, "max.message.bytes", fmt.Sprint(len(sized(1000).encode())))
	produce(s, t, 0, sized(1000))
	produce(s, t, 0, sized(1001))
	produce(s, t, 0, sized(100_000).withCodec(kgo.CodecGzip)) // The limit applies after compression.
	fetchAll(s, t, 0)
	produce(s, s.topics.create("b", 1), 0, sized(4<<20))
}

// codecsScenario writes a batch with each codec, and reads them with every version of Fetch.
func codecsScenario(s *script) {
	t := s.topics.create("a", 1)
	for i, codec := range allCodecs {
		produce(s, t, 0, newBatch(int64(i), 50, 20).withCodec(codec))
	}
	for version := s.offeredVersions[kmsg.Fetch].Min; version <= latestVersion(s, kmsg.Fetch); version++ {
		s.send(s.routeToLeader(), fetchRequest(version, t, 0, 0))
		s.send(s.routeToLeader(), fetchRequest(version, t, t.partitions[0].end-1, 0))
	}
}

func compressionTypeScenario(s *script) {
	t := s.topics.create("a", 1)
	for _, setting := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd", "producer"} {
		s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "compression.type", setting))
		start := t.partitions[0].end
		for _, codec := range allCodecs {
			produce(s, t, 0, newBatch(5, 9, 7).withCodec(codec))
		}
		s.send(s.routeToLeader(), fetchRequest(latestVersion(s, kmsg.Fetch), t, start, 0))
		// Fetch version 9 is the last one without zstd support.
		s.send(s.routeToLeader(), fetchRequest(9, t, start, 0))
	}
}

func logAppendTimeScenario(s *script) {
	t := s.topics.create("a", 1)
	p := newProducer(s)
	produce(s, t, 0, newBatch(1, 2))
	disableSegmentRolling(s, t.name)
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "message.timestamp.type", "LogAppendTime"))

	idempotent := newBatch(3, 4).withProducer(p.id, 0, 0)
	produce(s, t, 0, idempotent)
	s.annotateNextRequest("retry")
	produce(s, t, 0, idempotent)
	for _, timestamp := range []int64{maxTimestampOffset, baseTimestamp + 2, baseTimestamp + 3, baseTimestamp + 1000} {
		s.send(s.routeToLeader(), listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, timestamp))
	}

	produce(s, t, 0, newBatch(5, 6).withCodec(kgo.CodecLz4))
	// A LogAppendTime topic must accept the old timestamp of the next batch, although it violates
	// message.timestamp.before.max.ms.
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "message.timestamp.before.max.ms", "1000"))
	produce(s, t, 0, newBatch(7))
	fetchAll(s, t, 0)
}

func timestampBoundsScenario(s *script) {
	const (
		centuryMillis = 100 * 365 * 24 * 3600 * 1000
		noTimestamp   = -1 - baseTimestamp
	)

	t := s.topics.create("a", 1)
	batches := func() {
		for _, codec := range []kgo.CompressionCodecType{kgo.CodecNone, kgo.CodecGzip} {
			produce(s, t, 0, newBatch(0, centuryMillis, 1).withCodec(codec))
			produce(s, t, 0, newBatch(0).withCodec(codec))
			produce(s, t, 0, newBatch(centuryMillis).withCodec(codec))
		}
		b := newBatch(noTimestamp)
		b.MaxTimestamp = -1
		produce(s, t, 0, b)
	}

	batches()
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "message.timestamp.after.max.ms", "3600000"))
	batches()
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "message.timestamp.before.max.ms", "3600000"))
	batches()
	fetchAll(s, t, 0)
}

// timestampSearchScenario looks up offsets by timestamp in a partition whose timestamps are out of
// order. It repeats the lookups after each of several DeleteRecords requests.
func timestampSearchScenario(s *script) {
	t := s.topics.create("a", 1)
	search := func() {
		for _, timestamp := range []int64{
			latestOffset, earliestOffset, maxTimestampOffset, 0, baseTimestamp + 20, baseTimestamp + 31,
			baseTimestamp + 50, baseTimestamp + 51,
		} {
			s.send(s.routeToLeader(), listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, timestamp))
		}
	}

	search()
	produce(s, t, 0, newBatch(10, 30, 20))
	produce(s, t, 0, newBatch(25, 50, 50).withCodec(kgo.CodecSnappy))
	produce(s, t, 0, newBatch(40))
	search()

	for _, offset := range []int64{2, 6, 7} {
		deleteRecordsBefore(s, t, 0, offset)
		search()
		fetchAll(s, t, 0)
	}
}

func deleteRecordsBefore(s *script, t *topic, number int32, offset int64) {
	deleteRecords(s, routeToLeaderOf(t, number), &kmsg.DeleteRecordsRequest{
		Version:       latestVersion(s, kmsg.DeleteRecords),
		TimeoutMillis: adminTimeoutMillis,
		Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic:      t.name,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: number, Offset: offset}},
		}},
	})
}

func idempotenceScenario(s *script) {
	t := s.topics.create("a", 1)
	p := newProducer(s)
	send := func(note string, epoch int16, sequence int32) {
		s.annotateNextRequest(note)
		produce(s, t, 0, newBatch(1, 2).withProducer(p.id, epoch, sequence))
	}
	for i := range int32(7) {
		send("next sequence", 0, 2*i)
	}

	send("retry of the fifth last batch", 0, 4)
	send("retry of the sixth last batch", 0, 2)
	send("overlap", 0, 13)
	send("sequence gap", 0, 15)
	send("largest sequence", 0, math.MaxInt32)
	send("new epoch with a gap", 1, 2)
	send("new epoch", 1, 0)
	send("old epoch", 0, 14)
	fetchAll(s, t, 0)
	deleteRecordsBefore(s, t, 0, -1)
	send("next sequence after all records were deleted", 1, 2)
	send("sequence gap after all records were deleted", 1, 9)
}

// unknownProducerScenario sends an idempotent producer's first batch to a partition with a sequence
// number other than 0.
func unknownProducerScenario(s *script) {
	t := s.topics.create("a", 2)
	p := newProducer(s)
	produce(s, t, 1, newBatch(1))
	s.annotateNextRequest("unknown producer on an empty partition")
	produce(s, t, 0, newBatch(1).withProducer(p.id, 0, 5))
	s.annotateNextRequest("unknown producer")
	produce(s, t, 1, newBatch(1).withProducer(p.id, 0, 5))
}

func concurrentProducersScenario(s *script) {
	t := s.topics.create("a", 1)
	p := newProducer(s)
	version := latestVersion(s, kmsg.Produce)
	request := func(b *batch) kmsg.Request { return produceRequest(version, t, 0, b.encode()) }
	s.sendConcurrently([]route{s.routeToLeader()}, slices.Repeat([]kmsg.Request{request(newBatch(1, 2))}, 5)...)
	s.sendConcurrently([]route{s.routeToLeader()},
		slices.Repeat([]kmsg.Request{request(newBatch(3).withProducer(p.id, 0, 0))}, 5)...)

	// Pipeline batches with the sequence numbers 1, 2, 4 and 3. The result is deterministic,
	// because a broker handles the requests of one connection in order.
	s.pipeline(s.routeToLeader(), request(newBatch(4).withProducer(p.id, 0, 1)),
		request(newBatch(5).withProducer(p.id, 0, 2)),
		request(newBatch(6).withProducer(p.id, 0, 4)), request(newBatch(7).withProducer(p.id, 0, 3)),
		listOffsetsRequest(4, t, 0, latestOffset))
	fetchAll(s, t, 0)
}

// fetchLimitsScenario fetches two partitions with limits around the sizes of their batches.
func fetchLimitsScenario(s *script) {
	t := s.topics.create("a", 2)
	size := int32(len(newBatch(1, 2).encode()))
	for range 3 {
		produce(s, t, 0, newBatch(1, 2))
		produce(s, t, 1, newBatch(1, 2))
	}

	limits := []int32{0, size - 1, size, 2*size - 1, 2 * size, 4 * size}
	for _, total := range limits {
		for _, each := range limits {
			req := fetchRequest(latestVersion(s, kmsg.Fetch), t, 1, 1, 0)
			req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes, req.Topics[0].Partitions[1].PartitionMaxBytes =
				total, each, each
			s.send(s.routeToLeader(), req)
		}
	}
}

// fetchWaitScenario sends Fetch requests with a long MaxWaitMillis, in situations in which the
// broker must respond early.
func fetchWaitScenario(s *script) {
	t := s.topics.create("a", 2)
	size := int32(len(newBatch(1, 2).encode()))
	waiting := func(minBytes int32, offset int64, numbers ...int32) *kmsg.FetchRequest {
		req := fetchRequest(latestVersion(s, kmsg.Fetch), t, offset, numbers...)
		req.MaxWaitMillis = veryLongFetchWaitMillis
		req.MinBytes = minBytes
		return req
	}

	pending := s.sendAsync(s.routeToLeader(), waiting(2*size, 0, 0, 1))
	produce(s, t, 1, newBatch(1, 2))
	produce(s, t, 0, newBatch(1, 2))
	pending.wait()

	outOfRange := waiting(1, 2, 0, 1)
	outOfRange.Topics[0].Partitions[1].FetchOffset = 3
	s.send(s.routeToLeader(), outOfRange)
	s.send(s.routeToLeader(), waiting(1, 0))
	produce(s, t, 0, newBatch(1, 2))

	full := waiting(size+1, 0, 0)
	full.Topics[0].Partitions[0].PartitionMaxBytes = size + 1
	s.annotateNextRequest("minimum equals the partition limit")
	s.send(s.routeToLeader(), full)
	s.send(s.routeToLeader(), waiting(0, 4, 0))
}

func fetchSessionScenario(s *script) {
	t := s.topics.create("a", 2)
	next := func(offset int64, numbers ...int32) *kmsg.FetchRequest {
		req := fetchRequest(latestVersion(s, kmsg.Fetch), t, offset, numbers...)
		req.SessionID = s.session.id
		req.SessionEpoch = s.session.epoch
		return req
	}

	sendSessionFetch(s, next(0, 0, 1))
	sendSessionFetch(s, next(0))
	produce(s, t, 1, newBatch(1, 2))
	sendSessionFetch(s, next(0))

	// This fetch returns the same records again, because the partition's fetch offset in the
	// session is unchanged.
	sendSessionFetch(s, next(0))
	sendSessionFetch(s, next(2, 1))
	deleteRecordsBefore(s, t, 1, 1)
	sendSessionFetch(s, next(0))

	// With a MaxBytes so small that only one batch fits, successive fetches in the session
	// alternate between the partitions.
	produce(s, t, 0, newBatch(3))
	produce(s, t, 1, newBatch(4))

	for range 3 {
		req := next(0)
		req.MaxBytes = 1
		sendSessionFetch(s, req)
	}

	forget := next(0)
	forget.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: t.name, TopicID: t.id, Partitions: []int32{0}}}
	sendSessionFetch(s, forget)
	repeated := next(0)
	repeated.SessionEpoch--
	sendSessionFetch(s, repeated)

	afterClose := next(0)
	closing := next(0)
	closing.SessionEpoch = noSessionEpoch
	sendSessionFetch(s, closing)
	sendSessionFetch(s, afterClose)
}

// leaderChangeScenario moves a partition's leadership. It then sends requests to both the old and
// the new leader, with old, current and future leader epochs.
func leaderChangeScenario(s *script) {
	t := s.topics.create("a", 1)
	p := newProducer(s)
	beforeChange := newBatch(1, 2).withProducer(p.id, 0, 0)
	produce(s, t, 0, beforeChange)
	s.topics.moveLeaders(assignment{t.name: {0: replicasLedBy(s.secondaryBroker)}})
	s.awaitMetadata()
	s.topics.awaitAndRecordLeaders(t.name, "has its preferred leader", hasPreferredLeader)
	s.send(s.routeToAnyBroker(), metadataRequest(latestVersion(s, kmsg.Metadata), t.name))

	state := t.partitions[0]
	oldLeader := route{broker: s.primaryBroker, role: "former leader"}
	s.send(oldLeader, produceRequest(latestVersion(s, kmsg.Produce), t, 0, newBatch(3).encode()))
	s.annotateNextRequest("retry")
	produce(s, t, 0, beforeChange)
	produce(s, t, 0, newBatch(3).withProducer(p.id, 0, 2))

	for _, epoch := range []int32{state.PreviousEpoch, state.Epoch, state.Epoch + 1} {
		for _, to := range []route{routeToLeaderOf(t, 0), oldLeader} {
			fetch := fetchRequest(latestVersion(s, kmsg.Fetch), t, 0, 0)
			list := listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, earliestOffset)
			fetch.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			list.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			s.send(to, fetch)
			s.send(to, list)
			s.send(to, &kmsg.OffsetForLeaderEpochRequest{
				Version:   latestVersion(s, kmsg.OffsetForLeaderEpoch),
				ReplicaID: -1,
				Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
					{
						Topic: t.name,
						Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{
							CurrentLeaderEpoch: -1,
							LeaderEpoch:        epoch,
						}},
					}},
			})
		}

		diverged := fetchRequest(latestVersion(s, kmsg.Fetch), t, 3, 0)
		diverged.Topics[0].Partitions[0].LastFetchedEpoch = epoch
		s.send(routeToLeaderOf(t, 0), diverged)
	}
}
