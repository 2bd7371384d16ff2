package apps

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	applicationID = "collector"
	// streams/Main.java defines these names. Each state store has an output topic of the same name.
	eventsTopic  = "events"
	totalsStore  = "totals"
	windowsStore = "windows"
	deleteEvent  = "delete"

	partitionCount   = 3
	keyCount         = 300
	windowCount      = 3
	updatesPerKeyMax = 20 // most updates that one key gets in each window, before the kill
)

// streamsProperties is a format string for the Kafka Streams configuration. Its arguments are the
// application ID, the bootstrap servers and the state directory.
const streamsProperties = `
application.id = %s
bootstrap.servers = %s
state.dir = %s
default.key.serde = org.apache.kafka.common.serialization.Serdes$StringSerde
default.value.serde = org.apache.kafka.common.serialization.Serdes$StringSerde
commit.interval.ms = 200
session.timeout.ms = 10000

# Write every update to the changelogs, and compact them within seconds.
statestore.cache.max.bytes = 0
topic.max.compaction.lag.ms = 2000
topic.delete.retention.ms = 1000
`

var cleanupPolicyByStore = map[string]string{totalsStore: "compact", windowsStore: "compact,delete"}

func changelogOf(store string) string { return applicationID + "-" + store + "-changelog" }

// TestStreamsRestoresState checks that a Kafka Streams application restores its state from
// compacted changelogs. The application and a broker are killed, and the application's local state
// is deleted.
//
// The state consists of sets of event IDs, so processing an event again changes nothing. The early
// events are deleted from the input before the kill, so only the changelogs can supply their IDs.
// The last events make the application output the whole set of every key and window. If a value was
// lost or is outdated, its set lacks IDs. If a deleted key has come back, its set has too many.
func TestStreamsRestoresState(t *testing.T) {
	dir := t.ArtifactDir()
	cluster, client := harness.StartCluster(t, dir)
	for _, topic := range []string{eventsTopic, totalsStore, windowsStore} {
		client.CreateTopic(t, topic, partitionCount, nil)
	}

	s := newStreamsTest(client, dir, t.TempDir())
	s.startApplication(t)

	// Keys get different numbers of updates, so the records that survive compaction have offset
	// gaps between them.
	for update := range updatesPerKeyMax {
		s.addEvents(t, func(key int) bool { return key%updatesPerKeyMax >= update })
	}

	s.deleteKeys(t, func(key int) bool { return key%7 == 0 })
	// Add one more event to each partition, so that no partition ends with a tombstone. Compaction
	// never removes a partition's last record.
	s.addEvents(t, func(key int) bool { return key >= 1 && key <= partitionCount })
	s.waitUntilProcessed(t)
	s.checkCleanupPolicies(t)
	s.waitUntilCompacted(t)
	s.deleteProcessedEvents(t)

	// Add more events just before the kill. The application may process none, some or all of them.
	leader, _, err := cluster.Leader(testkit.Context(t), changelogOf(windowsStore), 0)
	testkit.Must(t, err)
	s.addEvents(t, func(key int) bool { return key%2 == 1 })
	s.application.Kill(t)
	_, err = cluster.Kill(leader)
	testkit.Must(t, err)
	testkit.Must(t, os.RemoveAll(s.stateDir))

	// The changelog's old leader stays down. The restarted application must therefore restore its
	// state from a replica that did not run the compaction itself.
	s.startApplication(t)
	s.addEvents(t, func(int) bool { return true })
	s.waitUntilProcessed(t)
	s.checkOutput(t)
	s.waitUntilCompacted(t)

	testkit.Must(t, cluster.Start(leader))
	testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))
}

// streamsTest runs the Kafka Streams application in streams/Main.java, and tracks the state that
// the application should have.
type streamsTest struct {
	client        *harness.Client
	dir, stateDir string
	application   *harness.JVM

	firstWindowStart time.Time
	eventCount       int
	inputEndOffsets  [partitionCount]int64
	// wantEventIDs holds the expected event IDs, by state store name and then by record key in that
	// store's output topic.
	wantEventIDs map[string]map[string][]string
}

func newStreamsTest(client *harness.Client, dir, stateDir string) *streamsTest {
	return &streamsTest{client: client, dir: dir, stateDir: stateDir,
		firstWindowStart: time.Now().Truncate(time.Minute).Add(-windowCount * time.Minute),
		wantEventIDs:     map[string]map[string][]string{totalsStore: {}, windowsStore: {}}}
}

func (s *streamsTest) startApplication(t *testing.T) {
	t.Helper()
	file := filepath.Join(s.dir, "streams.properties")
	properties := fmt.Appendf(nil, streamsProperties, applicationID, strings.Join(s.client.Addrs, ","), s.stateDir)
	testkit.Must(t, os.WriteFile(file, properties, 0o644))
	s.application = harness.StartJVM(t, filepath.Join(s.dir, "streams.log"),
		filepath.Join(harness.BinDir(t), "apps", "streams"), "Main", file)
}

// addEvents produces one event with a new ID for each selected key in each window.
func (s *streamsTest) addEvents(t *testing.T, selected func(key int) bool) {
	t.Helper()
	var events []*kgo.Record
	for key := range keyCount {
		if !selected(key) {
			continue
		}

		for window := range windowCount {
			s.eventCount++
			id := fmt.Sprintf("%06d", s.eventCount) // The application sorts IDs as strings.
			event := s.newEvent(key, window, id)
			events = append(events, event)
			s.expectEventID(totalsStore, string(event.Key), id)
			s.expectEventID(windowsStore, fmt.Sprintf("%s@%d", event.Key, event.Timestamp.UnixMilli()), id)
		}
	}
	s.produce(t, events)
}

func (s *streamsTest) expectEventID(store, key, id string) {
	s.wantEventIDs[store][key] = append(s.wantEventIDs[store][key], id)
}

// deleteKeys sends events that make the application delete the selected keys from its state store
// named totalsStore.
func (s *streamsTest) deleteKeys(t *testing.T, selected func(key int) bool) {
	t.Helper()
	var events []*kgo.Record
	for key := range keyCount {
		if selected(key) {
			event := s.newEvent(key, 0, deleteEvent)
			events = append(events, event)
			delete(s.wantEventIDs[totalsStore], string(event.Key))
		}
	}
	s.produce(t, events)
}

// newEvent returns an input record for the Kafka Streams application. window is the index of a
// one-minute time window, and the record's timestamp is the start of that window.
func (s *streamsTest) newEvent(key, window int, value string) *kgo.Record {
	return &kgo.Record{Topic: eventsTopic, Partition: int32(key % partitionCount), Key: fmt.Appendf(nil, "key%d", key),
		Value: []byte(value), Timestamp: s.firstWindowStart.Add(time.Duration(window) * time.Minute)}
}

func (s *streamsTest) produce(t *testing.T, events []*kgo.Record) {
	t.Helper()
	testkit.Must(t, s.client.ProduceSync(testkit.Context(t), events...).FirstErr())
	for _, event := range events {
		s.inputEndOffsets[event.Partition] = event.Offset + 1
	}
}

// waitUntilProcessed waits until the application has committed all events. It commits an event only
// after the resulting changelog and output records are acknowledged.
func (s *streamsTest) waitUntilProcessed(t *testing.T) {
	t.Helper()
	for partition, end := range s.inputEndOffsets {
		s.application.WaitUntil(t, "all events are processed", func() error {
			return s.client.CheckCommittedOffset(t.Context(), applicationID, eventsTopic, int32(partition), end)
		})
	}
}

func (s *streamsTest) checkCleanupPolicies(t *testing.T) {
	t.Helper()
	for store, want := range cleanupPolicyByStore {
		settings, _, err := s.client.DescribeSettings(testkit.Context(t), changelogOf(store))
		testkit.Must(t, err)
		if got := settings["cleanup.policy"]; got != want {
			t.Fatalf("%s has cleanup.policy %q, want %q", changelogOf(store), got, want)
		}
	}
}

// waitUntilCompacted waits until compaction has removed records from each changelog topic, and only
// one record per key of the state store is left. The changelog then has no outdated value and no
// tombstone.
func (s *streamsTest) waitUntilCompacted(t *testing.T) {
	t.Helper()
	for store, want := range s.wantEventIDs {
		s.application.WaitUntil(t, changelogOf(store)+" is compacted", func() error {
			got, err := s.client.ReadTopic(t.Context(), changelogOf(store))
			if err != nil {
				return err
			}
			if len(got.Records) != len(want) || got.MissingOffsetCount == 0 {
				return fmt.Errorf("%d records are left and %d are removed, want %d left",
					len(got.Records), got.MissingOffsetCount, len(want))
			}

			t.Logf("%s: %d records are left and %d are removed",
				changelogOf(store), len(got.Records), got.MissingOffsetCount)
			return nil
		})
	}
}

// deleteProcessedEvents empties the input topic, so that the application cannot rebuild lost state
// by reading the input again.
func (s *streamsTest) deleteProcessedEvents(t *testing.T) {
	t.Helper()
	for partition, end := range s.inputEndOffsets {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: eventsTopic,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: int32(partition), Offset: end}}}}
		resp, err := req.RequestWith(testkit.Context(t), s.client)
		testkit.Must(t, err)
		testkit.Must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	}
}

// checkOutput checks that the latest output record of every key has the expected event IDs.
func (s *streamsTest) checkOutput(t *testing.T) {
	t.Helper()
	for store, wantIDs := range s.wantEventIDs {
		output, err := s.client.ReadTopic(t.Context(), store)
		testkit.Must(t, err)
		got := output.LatestValues()
		for _, key := range slices.Sorted(maps.Keys(wantIDs)) {
			if want := strings.Join(wantIDs[key], " "); got[key] != want {
				t.Fatalf("%s of store %s has the event IDs [%s], want [%s]", key, store, got[key], want)
			}
		}

		if len(got) != len(wantIDs) {
			t.Fatalf("store %s has %d keys, want %d", store, len(got), len(wantIDs))
		}
	}
}
