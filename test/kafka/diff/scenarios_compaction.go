package main

import (
	"bytes"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var compactionScenarios = []scriptSpec{
	{name: "scenario/compacted-records", run: compactedRecordsScenario},
	{name: "scenario/compaction-keys", run: compactionKeysScenario},
	{name: "scenario/compaction-policies", run: compactionPoliciesScenario},
	{name: "scenario/compaction-settings", run: compactionSettingsScenario},
}

// withKeys sets the keys of the first records.
func (b *batch) withKeys(keys ...string) *batch {
	for i, key := range keys {
		b.records[i].Key = []byte(key)
	}
	return b
}

// withoutKeys removes the keys of the records at the given indexes.
func (b *batch) withoutKeys(indexes ...int) *batch {
	for _, i := range indexes {
		b.records[i].Key = nil
	}
	return b
}

// compactionKeysScenario sends records without a key to a compacted topic, in every Produce version
// and with every codec.
func compactionKeysScenario(s *script) {
	t := s.topics.create("a", 1, "cleanup.policy", "compact")
	for version := s.offeredVersions[kmsg.Produce].Min; version <= latestVersion(s, kmsg.Produce); version++ {
		for _, codec := range allCodecs {
			if codec != kgo.CodecZstd || version >= produceZstdVersionMin {
				s.send(s.routeToLeader(),
					produceRequest(version, t, 0, newBatch(1, 2, 3, 4).withoutKeys(1, 3).withCodec(codec).encode()))
			}
		}
	}

	// The first batch has no key and is rejected, so the second can reuse its sequence number. The
	// second has an empty key, which a compacted topic accepts.
	p := newProducer(s)
	produce(s, t, 0, newBatch(1).withoutKeys(0).withProducer(p.id, 0, 0))
	produce(s, t, 0, newBatch(1).withKeys("").withProducer(p.id, 0, 0))
	fetchAll(s, t, 0)
}

// compactionPoliciesScenario adds values to a topic's cleanup.policy list and removes them. After
// each change, it checks whether the broker accepts a record without a key, and a DeleteRecords
// request.
func compactionPoliciesScenario(s *script) {
	// Disable time-based retention. Otherwise Kafka would delete the records, because their
	// timestamps are old.
	t := s.topics.create("a", 1, "retention.ms", "-1")
	produce(s, t, 0, newBatch(1, 2))
	for _, change := range []struct {
		op    kmsg.IncrementalAlterConfigOp
		value string
	}{
		{kmsg.IncrementalAlterConfigOpAppend, "compact"},
		{kmsg.IncrementalAlterConfigOpSubtract, "delete"},
		{kmsg.IncrementalAlterConfigOpAppend, "compact"},
		{kmsg.IncrementalAlterConfigOpAppend, "none"},
		{kmsg.IncrementalAlterConfigOpSubtract, "compact"},
		{kmsg.IncrementalAlterConfigOpAppend, "compact,delete"},
		{kmsg.IncrementalAlterConfigOpSet, "delete, compact,delete"},
	} {
		req := setConfigRequest(t.name, "cleanup.policy", change.value)
		req.Resources[0].Configs[0].Op = change.op
		s.send(s.routeToAnyBroker(), req)
		s.send(s.routeToAnyBroker(),
			describeConfigsRequest(latestVersion(s, kmsg.DescribeConfigs), t.name, "cleanup.policy"))
		produce(s, t, 0, newBatch(3).withoutKeys(0))
		deleteRecordsBefore(s, t, 0, 1)
		deleteRecordsBefore(s, t, 0, 1000)
	}
}

// compactionSettingsScenario changes a topic's compaction settings, and reads each one back. It
// covers settings that limit each other (the minimum and maximum compaction lag), and numbers that
// Kafka reformats, such as ".00025".
func compactionSettingsScenario(s *script) {
	t := s.topics.create("a", 1, "cleanup.policy", "compact")
	for _, setting := range [][2]string{
		{"retention.bytes", "1000"},
		{"cleanup.policy", "compact,delete"},
		{"cleanup.policy", "compact"},
		{"retention.ms", "60000"},
		{"max.compaction.lag.ms", "1000"},
		{"min.compaction.lag.ms", "1001"},
		{"min.compaction.lag.ms", "1000"},
		{"max.compaction.lag.ms", "999"},
		{"min.cleanable.dirty.ratio", "1"},
		{"min.cleanable.dirty.ratio", "1e-3d"},
		{"min.cleanable.dirty.ratio", ".00025"},
	} {
		s.send(s.routeToAnyBroker(), setConfigRequest(t.name, setting[0], setting[1]))
		s.send(s.routeToAnyBroker(),
			describeConfigsRequest(latestVersion(s, kmsg.DescribeConfigs), t.name, setting[0], "retention.ms"))
	}
}

// compactedRecordsScenario waits until a partition is compacted, and reads it from every offset.
//
// Kafka does not compact its active segment. To close that segment, the scenario ends with a batch
// whose timestamp exceeds the earlier ones by more than segment.ms. That batch has a new key, so it
// replaces no earlier record, and Kafka and multiraftd keep the same records.
func compactedRecordsScenario(s *script) {
	const oldKey, lastTimestamp = "old", 10_000
	t := s.topics.create("compacted", 1, "segment.ms", "1000")
	notes := map[int64]string{}
	remaining := 0
	write := func(b *batch, remainingRecords int, notesByIndex ...string) {
		for i, note := range notesByIndex {
			notes[t.partitions[0].end+int64(i)] = note
		}
		produce(s, t, 0, b)
		remaining += remainingRecords
	}

	for i, codec := range allCodecs {
		at := int64(10 * i)
		b := newBatch(at, at+5, at+2, at+3).withKeys(oldKey, fmt.Sprint("a", i), oldKey, fmt.Sprint("b", i)).
			withCodec(codec)
		// Use a compressible value, because multiraftd compresses a compacted batch only if that
		// saves space.
		b.records[1].Value = bytes.Repeat([]byte("long"), 100)
		write(b, 2)
		write(newBatch(at+6, at+7).withKeys(oldKey, oldKey).withCodec(codec), 0)
	}

	write(newBatch(60).withKeys("c"), 1)
	s.topics.moveLeaders(assignment{t.name: {0: replicasLedBy(s.secondaryBroker)}})
	s.awaitMetadata()
	s.topics.awaitAndRecordLeaders(t.name, "has its preferred leader", hasPreferredLeader)
	write(newBatch(61, 62, 63).withKeys("deleted", "d", oldKey), 1, "last record removed", "last record removed",
		"offset after the last remaining record")
	write(newBatch(64).withKeys(oldKey), 1)

	tombstone := newBatch(65).withKeys("deleted")
	tombstone.records[0].Value = nil
	write(tombstone, 1, "tombstone")
	write(newBatch(lastTimestamp).withKeys("last"), 1)
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "min.cleanable.dirty.ratio", "0"))
	s.send(s.routeToAnyBroker(), setConfigRequest(t.name, "cleanup.policy", "compact"))
	awaitRecordCount(s, t, remaining)

	for offset := range t.partitions[0].end + 1 {
		if note := notes[offset]; note != "" {
			s.annotateNextRequest(note)
		}
		// Fetch only one batch, by setting a limit of 1 byte. With a larger limit, the responses
		// could differ, because Kafka ends a fetch at the end of a segment.
		req := fetchRequest(latestVersion(s, kmsg.Fetch), t, offset, 0)
		req.Topics[0].Partitions[0].PartitionMaxBytes = 1
		s.send(routeToLeaderOf(t, 0), req)
	}

	for _, timestamp := range []int64{
		latestOffset, earliestOffset, maxTimestampOffset, 0, baseTimestamp + 6, baseTimestamp + 61, baseTimestamp + 63,
	} {
		s.send(routeToLeaderOf(t, 0), listOffsetsRequest(latestVersion(s, kmsg.ListOffsets), t, 0, timestamp))
	}

	for _, epoch := range []int32{t.partitions[0].PreviousEpoch, t.partitions[0].Epoch} {
		s.send(routeToLeaderOf(t, 0), &kmsg.OffsetForLeaderEpochRequest{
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
}

// awaitRecordCount waits until compaction has left exactly the wanted number of records in
// partition 0.
func awaitRecordCount(s *script, t *topic, want int) {
	s.await(t.name+" is compacted", func() error {
		count := 0
		for offset := int64(0); offset < t.partitions[0].end; {
			resp, err := call[*kmsg.FetchResponse](s.client, t.partitions[0].Leader,
				fetchRequest(latestVersion(s, kmsg.Fetch), t, offset, 0))
			if err != nil {
				return err
			}

			batches := decodeBatches(resp.Topics[0].Partitions[0].RecordBatches)
			if len(batches) == 0 {
				return fmt.Errorf("a fetch from offset %d returns no batch: %+v", offset, resp.Topics[0].Partitions[0])
			}

			for _, b := range batches {
				count = count + len(b.Records)
				offset = b.FirstOffset + int64(b.LastOffsetDelta) + 1
			}
		}

		if count != want {
			return fmt.Errorf("the partition has %d records, want %d", count, want)
		}
		return nil
	})
}
