package main

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	acksAll = -1
	// unknownProducerID is above all IDs that the clusters allocate during a test.
	unknownProducerID = 1 << 40

	produceByTopicIDVersionMin = 13
	produceZstdVersionMin      = 7
)

// producer holds the state of an idempotent producer.
type producer struct {
	id    int64
	epoch int16
	// These maps hold, for each partition, the producer's next sequence number and its last
	// accepted batch.
	nextSequence map[*partition]int32
	lastBatch    map[*partition]*batch
}

func newProducer(s *script) *producer {
	resp, err := call[*kmsg.InitProducerIDResponse](s.client, s.primaryBroker, &kmsg.InitProducerIDRequest{})
	s.must(err)
	s.must(firstError(resp))
	return &producer{
		id:           resp.ProducerID,
		epoch:        resp.ProducerEpoch,
		nextSequence: map[*partition]int32{},
		lastBatch:    map[*partition]*batch{},
	}
}

func produceRequest(version int16, t *topic, number int32, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{
		Version:       version,
		Acks:          acksAll,
		TimeoutMillis: adminTimeoutMillis,
		Topics: []kmsg.ProduceRequestTopic{
			{
				Topic:      t.name,
				TopicID:    t.id,
				Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: number, Records: records}},
			}},
	}
}

// routeToLeaderOf returns the route to the leader of a partition.
func routeToLeaderOf(t *topic, number int32) route {
	return route{broker: t.partitions[number].Leader, role: "leader"}
}

// produce sends one batch to the leader of a partition, and waits until it is replicated.
func produce(s *script, t *topic, number int32, b *batch) {
	resp := s.send(routeToLeaderOf(t, number), produceRequest(latestVersion(s, kmsg.Produce), t, number, b.encode()))
	applyProduceResponse(resp, partitionRef{topicRef{t.name, t.id, t}, number}, b)
}

// applyProduceResponse updates the partition's end offset, and reports whether the batch was
// accepted.
func applyProduceResponse(resp kmsg.Response, t partitionRef, b *batch) bool {
	produced, ok := resp.(*kmsg.ProduceResponse)
	if !ok || t.state() == nil {
		return false
	}

	for _, topic := range produced.Topics {
		for _, p := range topic.Partitions {
			if (topic.Topic == t.topic.name || topic.TopicID == t.id) && p.Partition == t.number && p.ErrorCode == 0 {
				t.state().end = max(t.state().end, p.BaseOffset+int64(b.NumRecords))
				return true
			}
		}
	}

	return false
}

func sendRandomProduce(s *script, version int16) {
	ensureDataTopics(s)
	to := pickLeaderRoute(s)
	req := &kmsg.ProduceRequest{
		Version:       version,
		Acks:          pickUsualOrUnusual[int16](s, acksAll, 1, 1, 0, 2),
		TimeoutMillis: adminTimeoutMillis,
	}
	if req.Acks == 1 {
		// Also try tiny timeouts. They cannot make the result depend on timing, because Kafka
		// applies the timeout only with acks=all.
		req.TimeoutMillis = pick[int32](s, 0, 1, adminTimeoutMillis)
	}

	byTopic := pickPartitions(s, version >= produceByTopicIDVersionMin)
	var batches []*batch
	for _, targets := range byTopic {
		topic := kmsg.ProduceRequestTopic{Topic: targets[0].name, TopicID: targets[0].id}
		for _, t := range targets {
			b := pickBatch(s, version)
			records := b.encode()
			if len(batches) == 0 && len(b.records) > 1 && chance(s, 10) {
				defect := pick(s, batchDefects...)
				s.annotateNextRequest(defect.name)
				records = defect.encode(b)
			} else if t.state() != nil && req.Acks == acksAll && chance(s, 40) {
				b = makeIdempotent(s, t.state(), b)
				records = b.encode()
			}

			batches = append(batches, b)
			topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{
				Partition: t.number,
				Records:   records,
			})
		}
		req.Topics = append(req.Topics, topic)
	}

	resp := s.send(to, req)
	for i, t := range slices.Concat(byTopic...) {
		if b := batches[i]; applyProduceResponse(resp, t, b) && s.producer != nil && b.ProducerID == s.producer.id {
			s.producer.nextSequence[t.state()], s.producer.lastBatch[t.state()] = b.FirstSequence+b.NumRecords, b
		}
		// Records produced with acks=0 or 1 become visible to consumers only after replication. To
		// wait for replication, produce one more record with acks=all.
		if (req.Acks == 0 || req.Acks == 1) && t.isLedBy(to.broker) {
			produce(s, t.topic, t.number, newBatch(0))
		}
	}
}

// pickBatch returns a random, well-formed batch. It may be compressed with zstd even if the given
// Produce version does not allow zstd.
func pickBatch(s *script, version int16) *batch {
	var timestamps []int64
	for range 1 + s.rand.IntN(4) {
		timestamps = append(timestamps, s.rand.Int64N(100))
	}

	b := newBatch(timestamps...)
	for i := range b.records {
		r := &b.records[i]
		r.Key = pick(s, r.Key, nil, []byte{})
		r.Value = pickUsualOrUnusual(s, r.Value, nil, []byte{}, slices.Repeat([]byte("long"), 100))
		r.Headers = pickUsualOrUnusual(s, nil, []kmsg.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}},
			[]kmsg.Header{{Value: []byte{}}})
	}

	codec := pick(s, kgo.CodecNone, pick(s, allCodecs...))
	if codec == kgo.CodecZstd && version < produceZstdVersionMin && s.usualValuesOnly {
		codec = kgo.CodecNone
	}
	return b.withCodec(codec)
}

// makeIdempotent turns b into a batch of an idempotent producer. It assigns either the next
// sequence number, or another sequence number or epoch. To simulate a retry, it sometimes returns
// the partition's previous batch instead of b.
func makeIdempotent(s *script, p *partition, b *batch) *batch {
	if s.producer == nil {
		s.producer = newProducer(s)
	}

	last := s.producer.lastBatch[p]
	epoch := s.producer.epoch
	sequence := s.producer.nextSequence[p]
	if last == nil {
		return b.withProducer(s.producer.id, epoch, 0)
	}

	epoch = last.ProducerEpoch
	change := pick(s, "", "", "", "retry", "sequence gap", "new epoch", "new epoch with a gap", "old epoch")
	switch change {
	case "":
		return b.withProducer(s.producer.id, epoch, sequence)
	case "retry":
		b, sequence = last, last.FirstSequence
	case "sequence gap":
		sequence++
	case "new epoch":
		epoch, sequence = epoch+1, 0
	case "new epoch with a gap":
		epoch, sequence = epoch+1, 1
	case "old epoch":
		epoch = max(0, epoch-1)
	}

	s.annotateNextRequest(change)
	return b.withProducer(s.producer.id, epoch, sequence)
}

func sendRandomInitProducerID(s *script, version int16) {
	req := &kmsg.InitProducerIDRequest{Version: version, TransactionalID: pickUsualOrUnusual(s, nil, new("")),
		TransactionTimeoutMillis: pick[int32](s, 60000, math.MaxInt32, 0, -1), ProducerID: -1, ProducerEpoch: -1}
	if chance(s, 40) {
		if s.producer == nil {
			s.producer = newProducer(s)
		}
		req.ProducerID = pickUsualOrUnusual(s, s.producer.id, unknownProducerID, -1)
		req.ProducerEpoch = pickUsualOrUnusual[int16](s, 0, -1, math.MaxInt16)
	}
	s.send(s.routeToAnyBroker(), req)
}

func sendRandomDeleteRecords(s *script, version int16) {
	ensureRecords(s)
	req := &kmsg.DeleteRecordsRequest{Version: version, TimeoutMillis: adminTimeoutMillis}
	for _, targets := range pickPartitions(s, false) {
		topic := kmsg.DeleteRecordsRequestTopic{Topic: targets[0].name}
		for _, t := range targets {
			// The offset -1 means the high watermark.
			topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{
				Partition: t.number,
				Offset:    pickUsualOrUnusual(s, pickOffset(s, t), -1, 0),
			})
		}
		req.Topics = append(req.Topics, topic)
	}

	deleteRecords(s, pickLeaderRoute(s), req)
	// Refill partition 0 of topic "a" if it is now empty, so that later requests have records to
	// read.
	if a := s.topics.liveByName[s.name("a")]; a != nil && a.partitions[0].start == a.partitions[0].end {
		produce(s, a, 0, newBatch(60, 70, 65))
	}
}

// deleteRecords sends the request, and updates the partitions' start offsets.
func deleteRecords(s *script, to route, req *kmsg.DeleteRecordsRequest) {
	resp, ok := s.send(to, req).(*kmsg.DeleteRecordsResponse)
	if !ok {
		return
	}

	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			state := (partitionRef{topicRef{topic: s.topics.liveByName[topic.Topic]}, p.Partition}).state()
			if state != nil && p.ErrorCode == 0 {
				if p.LowWatermark < 0 {
					s.must(fmt.Errorf("DeleteRecords returned the low watermark %d without an error", p.LowWatermark))
				}
				state.start = p.LowWatermark
				state.end = max(state.end, p.LowWatermark)
			}
		}
	}
}
