package mirrormaker

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	recordsPerPartition = 20
	// largeValueBytes is above Kafka's default max.message.bytes and below multiraftd's limit,
	// --record-bytes-max.
	largeValueBytes = 2 << 20
	consumerGroup   = "billing"
	// rejectedSetting is a topic setting that may be true in Kafka, but not in multiraftd.
	rejectedSetting = "unclean.leader.election.enable"
	// codecLZ4 and logAppendTime are the values of the codec and of the timestamp type in a Kafka
	// record batch's attributes.
	codecLZ4      = 3
	logAppendTime = 1
)

// An auto-created topic has 4 partitions. None of these topics has 4, so the test cannot mistake an
// auto-created topic for one that MirrorMaker has copied.
var (
	ordersTopic = topic{
		"orders",
		6,
		settings{"retention.ms": "259200000", "retention.bytes": "1073741824", "segment.bytes": "52428800"},
	}
	noRetentionLimitTopic = topic{"forever", 2, settings{"retention.ms": "-1"}}
	compressedTopic       = topic{"compressed", 1, settings{"compression.type": "lz4", "retention.ms": "-1"}}
	largeRecordTopic      = topic{"large", 1, settings{"max.message.bytes": "10485760"}}
	logAppendTimeTopic    = topic{"stamped", 3, settings{"message.timestamp.type": "LogAppendTime"}}

	initialTopics = []topic{ordersTopic, noRetentionLimitTopic, compressedTopic, largeRecordTopic, logAppendTimeTopic}
)

// migrationFixture is the state of one migration from Kafka to multiraftd: the running processes,
// and the records that the test has written to Kafka.
type migrationFixture struct {
	*fixture
	producedByTopic map[string][]*kgo.Record
}

func TestMirrorMaker(t *testing.T) {
	for _, kafka := range []struct{ version, brokerLib, mirrorMakerLib string }{
		{"3.9", "mirror3.9", "mirror3.9"},
		{"4.4", "server", "mirror4.3"},
	} {
		t.Run(kafka.version, func(t *testing.T) {
			m := &migrationFixture{
				fixture:         newFixture(t, kafka.brokerLib, kafka.mirrorMakerLib),
				producedByTopic: map[string][]*kgo.Record{},
			}
			for _, topic := range initialTopics {
				m.source.CreateTopic(t, topic.name, topic.partitions, topic.settings)
				m.produceToAllPartitions(t, topic)
			}

			m.produce(t, &kgo.Record{Topic: largeRecordTopic.name, Value: bytes.Repeat([]byte("x"), largeValueBytes)})
			m.source.commitOffset(t, consumerGroup, ordersTopic.name, recordsPerPartition)
			m.startMirrorMaker(t)

			// Each step builds on the previous one, so the first failure ends the test.
			_ = t.Run("Topics", m.testTopics) &&
				t.Run("Records", m.testRecords) &&
				t.Run("CommittedOffsets", m.testCommittedOffsets) &&
				t.Run("ChangedSettings", m.testChangedSettings) &&
				t.Run("AddedPartitions", m.testAddedPartitions) &&
				t.Run("RejectedSetting", m.testRejectedSetting) &&
				t.Run("CompactedTopics", m.testCompactedTopics) &&
				t.Run("CompactedInternalTopics", m.testCompactedInternalTopics) &&
				t.Run("Restart", m.testRestart) &&
				t.Run("NodeLogs", m.testNoAdvertisedAddrWarnings)
		})
	}
}

func (m *migrationFixture) testTopics(t *testing.T) {
	for _, topic := range initialTopics {
		m.waitForTopic(t, topic)
	}
}

func (m *migrationFixture) testRecords(t *testing.T) {
	for _, topic := range initialTopics {
		m.checkRecords(t, topic)
	}
}

// testCommittedOffsets checks that committed offsets are migrated. In Kafka, it commits a
// partition's end offset for a consumer group. In multiraftd, that consumer group must then resume
// after the last copied record.
func (m *migrationFixture) testCommittedOffsets(t *testing.T) {
	m.source.commitOffset(t, consumerGroup, ordersTopic.name, m.sourceEndOffset(ordersTopic))
	copies := m.target.consume(t, ordersTopic.name, len(m.producedByTopic[ordersTopic.name]))[0]
	m.mirrorMaker.WaitUntil(t, "the committed offset is copied", func() error {
		return m.target.CheckCommittedOffset(t.Context(), consumerGroup, ordersTopic.name, 0,
			copies[len(copies)-1].Offset+1)
	})
}

// testChangedSettings checks that changed, added and removed topic settings are copied. With each
// change, MirrorMaker also asks multiraftd to delete every setting that has its default value in
// Kafka. multiraftd must therefore accept the names of all those settings.
func (m *migrationFixture) testChangedSettings(t *testing.T) {
	changed := []topic{
		{ordersTopic.name, ordersTopic.partitions, settings{"retention.ms": "-1", "compression.type": "lz4"}},
		{noRetentionLimitTopic.name, noRetentionLimitTopic.partitions,
			settings{"retention.ms": "2592000000", "max.message.bytes": "10485760"}},
		{compressedTopic.name, compressedTopic.partitions, settings{}},
		{largeRecordTopic.name, largeRecordTopic.partitions, settings{"message.timestamp.type": "LogAppendTime"}},
		{logAppendTimeTopic.name, logAppendTimeTopic.partitions, settings{"retention.bytes": "1073741824"}},
	}
	for _, topic := range changed {
		m.source.replaceSettings(t, topic)
	}

	for _, topic := range changed {
		m.waitForTopic(t, topic)
	}
}

func (m *migrationFixture) testAddedPartitions(t *testing.T) {
	grown := topic{"grown", 2, settings{"retention.ms": "-1"}}
	m.source.CreateTopic(t, grown.name, grown.partitions, grown.settings)
	m.produceToAllPartitions(t, grown)
	m.waitForTopic(t, grown)
	m.checkRecords(t, grown)

	grown.partitions = 5
	m.source.setPartitionCount(t, grown.name, grown.partitions)
	m.waitForTopic(t, grown)
	m.produceToAllPartitions(t, grown)
	m.checkRecords(t, grown)
}

// testRejectedSetting checks a Kafka topic that has a setting that multiraftd rejects, so that
// MirrorMaker fails to create the copy. MirrorMaker's producer must not auto-create the topic
// instead. Once the setting is removed, the topic must be copied.
func (m *migrationFixture) testRejectedSetting(t *testing.T) {
	rejected := topic{"unclean", 2, settings{rejectedSetting: "true", "retention.ms": "-1"}}
	m.source.CreateTopic(t, rejected.name, rejected.partitions, rejected.settings)
	m.produceToAllPartitions(t, rejected)
	m.mirrorMaker.WaitUntil(t, "MirrorMaker's producer has requested the topic", func() error {
		if m.findInLog(t, "mirrormaker", `\[Producer .*\b`+rejected.name+`=UNKNOWN_TOPIC_OR_PARTITION`) == "" {
			return errors.New("the producer has not logged UNKNOWN_TOPIC_OR_PARTITION for the topic")
		}
		return nil
	})

	_, err := m.target.DescribePartitions(testkit.Context(t), rejected.name)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Fatalf("describing the topic returned %v, want UNKNOWN_TOPIC_OR_PARTITION", err)
	}
	if blocked := m.topicsBlockedFromAutoCreate(t); !strings.Contains(blocked, rejected.name) {
		t.Fatalf("the topic is not in the list of blocked names:\n%s", blocked)
	}

	delete(rejected.settings, rejectedSetting)
	m.source.replaceSettings(t, rejected)
	m.waitForTopic(t, rejected)
	m.checkRecords(t, rejected)
}

func (m *migrationFixture) testNoAdvertisedAddrWarnings(t *testing.T) {
	for id := 1; id <= harness.NodeCount; id++ {
		if line := m.findInLog(t, fmt.Sprint("node", id), `.*never connected to an advertised address.*`); line != "" {
			t.Errorf("node %d logged an unexpected advertised address warning: %s", id, line)
		}
	}
}

// sourceEndOffset returns the end offset that all partitions of a topic have in Kafka. It assumes
// that they all hold the same number of records.
func (m *migrationFixture) sourceEndOffset(topic topic) int64 {
	return int64(len(m.producedByTopic[topic.name])) / int64(topic.partitions)
}

func (m *migrationFixture) produceToAllPartitions(t *testing.T, topic topic) {
	t.Helper()
	var records []*kgo.Record
	for partition := range topic.partitions {
		for i := range recordsPerPartition {
			records = append(records, &kgo.Record{
				Topic:     topic.name,
				Partition: partition,
				Value:     fmt.Appendf(nil, "value %d", i),
			})
		}
	}
	m.produce(t, records...)
}

// produce gives each record a unique key, a header and a past timestamp, and writes it to Kafka.
func (m *migrationFixture) produce(t *testing.T, records ...*kgo.Record) {
	t.Helper()
	for _, record := range records {
		record.Key = fmt.Appendf(nil, "key %d", len(m.producedByTopic[record.Topic]))
		record.Headers = []kgo.RecordHeader{{Key: "origin", Value: record.Key}}
		record.Timestamp = time.Now().Add(-time.Hour).Truncate(time.Millisecond)
		m.producedByTopic[record.Topic] = append(m.producedByTopic[record.Topic], record)
	}

	// Use a new producer each time, because an old one may have cached outdated partition counts.
	producer := harness.NewClient(t, m.source.Addrs)
	testkit.Must(t, producer.ProduceSync(testkit.Context(t), records...).FirstErr())
}

// waitForTopic waits until multiraftd has the topic with exactly the wanted partitions and settings.
func (m *migrationFixture) waitForTopic(t *testing.T, want topic) {
	t.Helper()
	// Multiraftd's default retention settings.
	retention := settings{"retention.ms": "604800000", "retention.bytes": "-1"}
	maps.Copy(retention, want.settings)
	m.mirrorMaker.WaitUntil(t, "topic "+want.name+" is copied", func() error {
		partitions, err := m.target.DescribePartitions(t.Context(), want.name)
		if err != nil {
			return err
		}
		if len(partitions) != int(want.partitions) || len(partitions[0].Replicas) != harness.NodeCount {
			return fmt.Errorf("the partitions are %+v, want %d with %d replicas",
				partitions, want.partitions, harness.NodeCount)
		}

		explicit, effective, err := m.target.DescribeSettings(t.Context(), want.name)
		if err != nil {
			return err
		}
		if !maps.Equal(explicit, want.settings) {
			return fmt.Errorf("the settings are %v, want %v", explicit, want.settings)
		}

		for _, name := range []string{"retention.ms", "retention.bytes"} {
			if effective[name] != retention[name] {
				return fmt.Errorf("%s is %s, want %s", name, effective[name], retention[name])
			}
		}
		return nil
	})
}

// checkRecords checks that each partition in multiraftd has the produced records in their original
// order. It also checks that they are stored as the topic's settings require.
func (m *migrationFixture) checkRecords(t *testing.T, topic topic) {
	t.Helper()
	copies := m.target.consume(t, topic.name, len(m.producedByTopic[topic.name]))
	wantAppendTime := topic.settings["message.timestamp.type"] == "LogAppendTime"
	wantLZ4 := topic.settings["compression.type"] == "lz4"

	for _, want := range m.producedByTopic[topic.name] {
		where := fmt.Sprintf("%s of %s/%d", want.Key, topic.name, want.Partition)
		if len(copies[want.Partition]) == 0 {
			t.Fatalf("record %s is missing from the target cluster", where)
		}

		got := copies[want.Partition][0]
		copies[want.Partition] = copies[want.Partition][1:]
		switch {
		case !bytes.Equal(got.Key, want.Key) || !bytes.Equal(got.Value, want.Value) ||
			!reflect.DeepEqual(got.Headers, want.Headers):
			t.Fatalf("record %s was copied with key %q, value %.40q and headers %q, want %q, %.40q and %q",
				where, got.Key, got.Value, got.Headers, want.Key, want.Value, want.Headers)
		case (got.Attrs.CompressionType() == codecLZ4) != wantLZ4:
			t.Fatalf("record %s has codec %d, want LZ4: %t", where, got.Attrs.CompressionType(), wantLZ4)
		case (got.Attrs.TimestampType() == logAppendTime) != wantAppendTime:
			t.Fatalf("record %s has timestamp type %d, want LogAppendTime: %t",
				where, got.Attrs.TimestampType(), wantAppendTime)
		case !wantAppendTime && !got.Timestamp.Equal(want.Timestamp):
			t.Fatalf("%s has timestamp %v, want %v", where, got.Timestamp, want.Timestamp)
		}
	}
}
