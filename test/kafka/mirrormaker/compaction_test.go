package mirrormaker

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// mirrorMakerOffsetsTopic stores how far MirrorMaker has copied each partition.
const mirrorMakerOffsetsTopic = "mm2-offsets.kafka.internal"

// internalTopics lists the topics in multiraftd that MirrorMaker reads when it starts.
var internalTopics = []string{
	mirrorMakerOffsetsTopic, "mm2-configs.kafka.internal", "mm2-status.kafka.internal", "kafka.checkpoints.internal",
}

// testCompactedTopics checks that compacted topics arrive with their settings and tombstones, and
// that the settings take effect in multiraftd.
func (m *migrationFixture) testCompactedTopics(t *testing.T) {
	topics := []topic{
		// With cleanup.policy=compact, retention.ms is ignored. No record may expire, although
		// retention.ms is 1.
		{"profiles", 2, settings{"cleanup.policy": "compact", "retention.ms": "1", "max.compaction.lag.ms": "2000",
			"min.compaction.lag.ms": "500", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "172800000"}},
		{"windows", 3,
			settings{"cleanup.policy": "compact,delete", "retention.ms": "259200000", "max.compaction.lag.ms": "2000",
				"compression.type": "lz4"}},
	}
	for _, topic := range topics {
		m.source.CreateTopic(t, topic.name, topic.partitions, topic.settings)
		m.produceToAllPartitions(t, topic)
	}

	// Wait until the original values are copied before updating them. Otherwise Kafka's compaction
	// could remove them before MirrorMaker reads them.
	for _, topic := range topics {
		m.waitForTopic(t, topic)
		m.checkRecords(t, topic)
	}

	for _, topic := range topics {
		want := m.updateAndDeleteKeys(t, topic)
		m.waitForCompactedRecords(t, topic, want)

		topic.settings["delete.retention.ms"] = "0"
		m.source.replaceSettings(t, topic)
		m.waitForTopic(t, topic)
		m.waitForCompactedRecords(t, topic, slices.DeleteFunc(want, func(r *kgo.Record) bool { return r.Value == nil }))
	}

	// MirrorMaker resends all topic settings every second. If such a request times out, the only
	// sign is a line in MirrorMaker's log.
	if lines := m.findInLog(t, "mirrormaker", `Could not alter configuration.*\n.*TimeoutException.*`); lines != "" {
		t.Errorf("MirrorMaker timed out while altering topic settings: %s", lines)
	}
}

// updateAndDeleteKeys deletes a third of a topic's keys in Kafka and updates another third. It
// returns the latest record of every key.
func (m *migrationFixture) updateAndDeleteKeys(t *testing.T, topic topic) []*kgo.Record {
	t.Helper()
	var unchanged, tombstones, updates []*kgo.Record
	for i, old := range m.producedByTopic[topic.name] {
		record := &kgo.Record{Topic: topic.name, Partition: old.Partition, Key: old.Key}
		switch i % 3 {
		case 0:
			unchanged = append(unchanged, old)
		case 1:
			tombstones = append(tombstones, record)
		case 2:
			record.Value = fmt.Appendf(nil, "updated value %d", i)
			updates = append(updates, record)
		}
	}

	// Produce the tombstones first. Compaction keeps a tombstone that is the last record of its
	// partition, so the updates must follow them.
	testkit.Must(t, m.source.ProduceSync(testkit.Context(t), slices.Concat(tombstones, updates)...).FirstErr())
	return slices.Concat(unchanged, tombstones, updates)
}

// waitForCompactedRecords waits until compaction has removed records from a topic in multiraftd,
// and exactly the records in want are left.
func (m *migrationFixture) waitForCompactedRecords(t *testing.T, topic topic, want []*kgo.Record) {
	t.Helper()
	m.mirrorMaker.WaitUntil(t, "topic "+topic.name+" is compacted", func() error {
		got, err := m.target.ReadTopic(t.Context(), topic.name)
		if err == nil && (got.MissingOffsetCount == 0 || formatRecords(got.Records) != formatRecords(want)) {
			return fmt.Errorf("%d records are removed, and these are left:\n%s\nwant:\n%s",
				got.MissingOffsetCount, formatRecords(got.Records), formatRecords(want))
		}
		return err
	})
}

// formatRecords returns one line for each record, in sorted order.
func formatRecords(records []*kgo.Record) string {
	var lines []string
	for _, r := range records {
		lines = append(lines,
			fmt.Sprintf("partition %d, key %q, value %q, tombstone %t", r.Partition, r.Key, r.Value, r.Value == nil))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// testCompactedInternalTopics checks that multiraftd compacts MirrorMaker's own topics.
func (m *migrationFixture) testCompactedInternalTopics(t *testing.T) {
	// Compaction has work to do only if each internal topic has an overwritten record. The earlier
	// test steps added topics, which overwrote MirrorMaker's task configurations and statuses. The
	// following calls overwrite its stored offsets and its checkpoint for one topic.
	m.waitForMirrorMakerOffsets(t, ordersTopic)
	m.produceToAllPartitions(t, ordersTopic)
	m.waitForMirrorMakerOffsets(t, ordersTopic)
	m.testCommittedOffsets(t)

	// By default, multiraftd does not compact the records of the last 10 minutes. Lower
	// max.compaction.lag.ms, so that it compacts them sooner.
	for _, name := range internalTopics {
		explicit, _, err := m.target.DescribeSettings(testkit.Context(t), name)
		testkit.Must(t, err)
		explicit["max.compaction.lag.ms"] = "2000"
		m.target.replaceSettings(t, topic{name: name, settings: explicit})
	}

	for _, name := range internalTopics {
		m.mirrorMaker.WaitUntil(t, "topic "+name+" is compacted", func() error {
			got, err := m.target.ReadTopic(t.Context(), name)
			if err == nil && got.MissingOffsetCount == 0 {
				return errors.New("the topic has no gap")
			}
			return err
		})
	}
}

// waitForMirrorMakerOffsets waits until MirrorMaker has recorded that it has copied all of a topic.
func (m *migrationFixture) waitForMirrorMakerOffsets(t *testing.T, topic topic) {
	t.Helper()
	want := map[int32]int64{}
	for partition := range topic.partitions {
		want[partition] = m.sourceEndOffset(topic) - 1
	}

	m.mirrorMaker.WaitUntil(t, "the offsets of topic "+topic.name+" are stored", func() error {
		contents, err := m.target.ReadTopic(t.Context(), mirrorMakerOffsetsTopic)
		if err != nil {
			return err
		}
		if got := parseMirrorMakerOffsets(t, contents, topic.name); !maps.Equal(got, want) {
			return fmt.Errorf("the offsets by partition are %v, want %v", got, want)
		}
		return nil
	})
}

// parseMirrorMakerOffsets returns the offset of the last copied record in each partition of a
// topic.
func parseMirrorMakerOffsets(t *testing.T, contents harness.TopicContents, name string) map[int32]int64 {
	t.Helper()
	offsets := map[int32]int64{}
	for key, value := range contents.LatestValues() {
		var connector string
		var position struct {
			Topic     string
			Partition int32
			Offset    int64
		}
		testkit.Must(t, json.Unmarshal([]byte(key), &[]any{&connector, &position}))
		testkit.Must(t, json.Unmarshal([]byte(value), &position))
		if connector == "MirrorSourceConnector" && position.Topic == name {
			offsets[position.Partition] = position.Offset
		}
	}
	return offsets
}

// testRestart kills and restarts MirrorMaker, and checks that it resumes from the offsets in its
// compacted internal topics. If compaction had lost the offset of a partition, MirrorMaker would
// copy that partition again from the start.
func (m *migrationFixture) testRestart(t *testing.T) {
	m.mirrorMaker.Kill(t)
	oldKeys := map[string]bool{}
	for _, record := range m.producedByTopic[ordersTopic.name] {
		oldKeys[string(record.Key)] = true
	}

	countOldRecords := func() int {
		contents, err := m.target.ReadTopic(t.Context(), ordersTopic.name)
		testkit.Must(t, err)
		return len(slices.DeleteFunc(contents.Records, func(r *kgo.Record) bool { return !oldKeys[string(r.Key)] }))
	}

	before := countOldRecords()

	m.produceToAllPartitions(t, ordersTopic)
	m.startMirrorMaker(t)
	m.waitForMirrorMakerOffsets(t, ordersTopic)

	// fails unless all new records arrive
	m.target.consume(t, ordersTopic.name, len(m.producedByTopic[ordersTopic.name]))
	if after := countOldRecords(); after != before {
		t.Fatalf("MirrorMaker copied %d records again after its restart", after-before)
	}
}
