package mirror

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const streamsProperties = `
application.id = streams
processing.guarantee = exactly_once_v2
statestore.cache.max.bytes = 0
transaction.timeout.ms = 60000
default.key.serde = org.apache.kafka.common.serialization.Serdes$StringSerde
default.value.serde = org.apache.kafka.common.serialization.Serdes$StringSerde
`

const connectProperties = `
group.id = workers
exactly.once.source.support = enabled
key.converter = org.apache.kafka.connect.storage.StringConverter
value.converter = org.apache.kafka.connect.storage.StringConverter
plugin.discovery = service_load
config.storage.topic = connect-configs
config.storage.replication.factor = -1
offset.storage.topic = connect-offsets
offset.storage.replication.factor = -1
status.storage.topic = connect-status
status.storage.replication.factor = -1
`

// TestApplicationsResume checks that Kafka Streams and Kafka Connect continue after a migration,
// with no other state than their mirrored topics and offsets. Both write the numbers from 1 upward
// to the topic "output", each with its own key.
func TestApplicationsResume(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, inputTopic, 1, nil)
	f.source.CreateTopic(t, "output", 2, nil)
	f.startCopier(t)

	var numbers []string
	addInput := func(cluster *kafkaClient) {
		const count = 150
		for range count {
			numbers = append(numbers, strconv.Itoa(len(numbers)+1))
		}
		cluster.produce(t, inputTopic, keyed(slices.Repeat([]string{"streams"}, count)...)...)
		writeFile(t, f.path("lines"), "connect "+strings.Join(numbers, "\nconnect ")+"\n")
	}

	addInput(f.source)
	workerURL := "http://" + reserveAddr(t)
	streams := f.startStreams(t, "streams-counts", f.source)
	worker := f.startApplication(t, "connect", f.source, connectProperties+"listeners = "+workerURL)
	createConnector(t, f, workerURL)
	checkOutput(t, f.source, "streams", numbers)
	checkOutput(t, f.source, "connect", numbers)
	streams.Kill(t)
	worker.Kill(t)

	addInput(f.source)
	f.promote(t, "--all")
	addInput(f.target)

	f.startStreams(t, "streams-counts", f.target)
	f.startApplication(t, "connect", f.target, connectProperties+"listeners = "+workerURL)
	f.target.waitForCommits(t, "streams", inputTopic, f.target.endOffsets(t, inputTopic))
	checkOutput(t, f.target, "streams", numbers)
	checkOutput(t, f.target, "connect", numbers)
}

// TestStreamsResumesAfterForce checks that every copied input gets its output after Kafka is lost
// under load, although the copy of the output lags behind the copy of the input.
func TestStreamsResumesAfterForce(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	for _, topic := range []string{"events", "totals", "windows"} {
		f.source.CreateTopic(t, topic, 1, nil)
	}

	killCopier := f.startCopier(t)
	streams := f.startStreams(t, "streams", f.source)
	f.source.produce(t, "events", keyed("first")...)
	f.target.waitForCommits(t, "streams", "events", []int64{1})

	// The output is much larger than the input, so a rate limit makes it lag more.
	killCopier()
	f.startCopier(t, "--rate", "20KB")
	writers := startEventLoad(t, f.source)
	f.source.waitForCommits(t, "streams", "events", []int64{2000})

	writers.cancel()
	f.broker.jvm.Kill(t)
	streams.Kill(t)
	t.Log(f.mrctl(t, "mirror", "promote", "--force", "--all"))

	missing := countMissingOutputs(t, f.target)
	t.Logf("%d inputs lack their output at the cut", missing)
	if missing == 0 {
		t.Fatal("the output did not lag behind the input")
	}

	f.startStreams(t, "streams", f.target)
	waitUntil(t, "every input has its output", func() error {
		if missing := countMissingOutputs(t, f.target); missing > 0 {
			return fmt.Errorf("%d outputs are missing", missing)
		}
		return nil
	})
}

// startEventLoad writes events with unique IDs. Each key gets events in four rounds.
func startEventLoad(t *testing.T, source *kafkaClient) *load {
	producer := source.newProducer(t, "events")
	l := newLoad(t)
	l.repeat(func(ctx context.Context, round int) error {
		var events []*kgo.Record
		for i := range 20 {
			events = append(events, kgo.KeyStringRecord(strconv.Itoa(round/4), fmt.Sprintf("%d-%d", round, i)))
		}
		return send(ctx, producer, events...)
	})
	return l
}

// countMissingOutputs counts the events whose ID is not in the latest total of their key.
func countMissingOutputs(t *testing.T, cluster *kafkaClient) (missing int) {
	totals := harness.TopicContents{Records: cluster.read(t, "totals")}.LatestValues()
	for _, event := range cluster.read(t, "events") {
		if !slices.Contains(strings.Fields(totals[string(event.Key)]), string(event.Value)) {
			missing++
		}
	}
	return missing
}

// startApplication starts a program of test/kafka/apps.
func (f *fixture) startApplication(
	t *testing.T, name string, cluster *kafkaClient, properties string, args ...string,
) *harness.JVM {
	file := f.path(name + ".properties")
	writeFile(t, file, "bootstrap.servers = "+cluster.bootstrapServers()+properties)

	lib := filepath.Join(harness.BinDir(t), "apps", name)
	return harness.StartJVM(t, f.path(name+".log"), lib, "Main", append([]string{file}, args...)...)
}

func (f *fixture) startStreams(t *testing.T, name string, cluster *kafkaClient) *harness.JVM {
	properties := streamsProperties + "state.dir = " + t.TempDir()
	if cluster == f.target {
		// By default, Streams would hide a missing or invalid offset by reading all input again.
		properties += "\nauto.offset.reset = latest"
	}
	return f.startApplication(t, name, cluster, properties, f.path("pause"))
}

func createConnector(t *testing.T, f *fixture, workerURL string) {
	waitUntil(t, "the worker is healthy", func() error {
		return harness.CallWorker(t, http.MethodGet, workerURL+"/health", nil)
	})

	settings, err := json.Marshal(map[string]string{
		"connector.class":      "Main$LineConnector",
		"exactly.once.support": "required",
		"transaction.boundary": "connector",
		"input.file":           f.path("lines"),
		"pause.file":           f.path("pause"),
	})
	testkit.Must(t, err)
	testkit.Must(t, harness.CallWorker(t, http.MethodPut, workerURL+"/connectors/lines/config", settings))
}

// checkOutput waits until the output has enough values for a key, and compares them.
func checkOutput(t *testing.T, cluster *kafkaClient, key string, want []string) {
	t.Helper()
	var got []string
	waitUntil(t, key+" has written its output", func() error {
		got = valuesOf(slices.DeleteFunc(cluster.read(t, "output"), func(r *kgo.Record) bool {
			return string(r.Key) != key
		}))
		if len(got) < len(want) {
			return fmt.Errorf("got %d of %d values", len(got), len(want))
		}
		return nil
	})
	checkEqual(t, "output of "+key, got, want)
}
