package kafka

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func TestResendTrackerFindsOldestBatch(t *testing.T) {
	t.Parallel()
	type step struct {
		epoch                 int16
		sequence              int32
		alone, oldest, stored bool
	}

	for name, steps := range map[string][]step{ // order does not matter
		"one batch": {{sequence: 5}, {sequence: 5, oldest: true}, {sequence: 5, oldest: true}},
		"pipelined batches": {{sequence: 5}, {sequence: 6}, {sequence: 5, oldest: true}, {sequence: 6},
			{sequence: 5, oldest: true}},
		"an earlier batch":     {{sequence: 6}, {sequence: 5}, {sequence: 6}, {sequence: 5, oldest: true}},
		"stored by other node": {{sequence: 5}, {sequence: 9}, {sequence: 9}, {sequence: 9, oldest: true}},
		"stored by this node":  {{sequence: 5}, {sequence: 5, oldest: true, stored: true}, {sequence: 5}},
		"a new epoch":          {{sequence: 5}, {epoch: 1, sequence: 5}, {epoch: 1, sequence: 5, oldest: true}},
		"alone":                {{sequence: 5, alone: true, oldest: true}, {sequence: 6, alone: true}},
		"wraparound": {{sequence: math.MaxInt32}, {sequence: 0}, {sequence: math.MaxInt32, oldest: true},
			{sequence: 0}},
	} {
		var tracker resendTracker
		for i, s := range steps {
			batch := recordbatch.Producer{ID: 1, Epoch: s.epoch, Sequence: s.sequence}
			if got := tracker.recordArrival(1, batch, s.alone); got != s.oldest {
				t.Errorf("%s, step %d: recordArrival(%+v) = %v, want %v", name, i, batch, got, s.oldest)
			}
			tracker.recordResult(1, batch, s.stored)
		}
	}
}

func TestResendTrackerIsBounded(t *testing.T) {
	t.Parallel()
	var tracker resendTracker
	batch := recordbatch.Producer{ID: 1, Sequence: 5}
	for partition := range int32(2 * resendTrackerPartitionsMax) {
		key := newResendKey(produceTopicKey{name: "t"}, partition)
		if tracker.recordArrival(key, batch, false) {
			t.Fatalf("partition %d: recordArrival(first attempt) = true, want false", partition)
		}
		tracker.recordResult(key, batch, false)
		if !tracker.recordArrival(key, batch, false) {
			t.Fatalf("partition %d: recordArrival(resend) = false, want true", partition)
		}
	}

	if len(tracker.failingPartitions) != resendTrackerPartitionsMax {
		t.Errorf("the tracker holds %d partitions, want %d", len(tracker.failingPartitions), resendTrackerPartitionsMax)
	}
}

func TestRecordRequestTimeoutIsClamped(t *testing.T) {
	t.Parallel()
	// order does not matter
	for millis, want := range map[int32]time.Duration{
		-1:            time.Second,
		0:             time.Second,
		2500:          2500 * time.Millisecond,
		math.MaxInt32: 30 * time.Second,
	} {
		if got := recordRequestTimeout(millis); got != want {
			t.Errorf("recordRequestTimeout(%d ms) = %v, want %v", millis, got, want)
		}
		if got := produceTimeout(&kmsg.ProduceRequest{Acks: 1, TimeoutMillis: millis}); got != 30*time.Second {
			t.Errorf("produceTimeout(%d ms, acks=1) = %v, want 30s", millis, got)
		}
	}
}

func TestIdentifyClientLibrary(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name, version string
		want          clientLibrary
	}{
		{"apache-kafka-java", "4.4.0", javaLibrary},
		{"librdkafka", "2.0.2", librdkafkaLibrary},
		{"confluent-kafka-go", "2.14.1", librdkafkaLibrary},
		{"wrapper", "1.0-librdkafka-2.8.0", librdkafkaLibrary},
		{"kgo", "1.22.4", franzGoLibrary},
		{"sarama", "v1.62.0", saramaLibrary},
		{"kafka-python", "3.0.13", kafkaPythonLibrary},
		{"billing", "1", otherLibrary},
		{"", "", unnamedLibrary},
	} {
		var c conn
		c.identifyClientLibrary(&kmsg.ApiVersionsRequest{ClientSoftwareName: x.name, ClientSoftwareVersion: x.version})
		if c.clientLibrary() != x.want {
			t.Errorf("identifyClientLibrary(%q, %q) chose library %d, want %d",
				x.name, x.version, c.clientLibrary(), x.want)
		}
	}
}

func TestIdentifyClientLibraryByClientID(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name, clientID string
		want           clientLibrary
	}{
		{"", "kgo", franzGoLibrary},
		{"", "rdkafka", librdkafkaLibrary},
		{"", "kafkajs", unnamedLibrary},
		{"sarama", "kgo", saramaLibrary},
	} {
		c := conn{clientID: x.clientID}
		if x.name != "" {
			c.identifyClientLibrary(&kmsg.ApiVersionsRequest{ClientSoftwareName: x.name})
		}

		c.identifyClientLibrary(&kmsg.ProduceRequest{})

		if got := c.clientLibrary(); got != x.want {
			t.Errorf("library for software name %q and client ID %q = %d, want %d", x.name, x.clientID, got, x.want)
		}
	}
}

func TestTransactionsBeforeUpgradeFailWithoutRetries(t *testing.T) {
	t.Parallel()
	for library, want := range map[clientLibrary]*kerr.Error{ // order does not matter
		javaLibrary:       kerr.InvalidRequest,
		librdkafkaLibrary: kerr.TransactionalIDAuthorizationFailed,
	} {
		got, message := unsupportedCoordinatorError(coordinatorTypeTransaction, library)
		if got != want || !strings.Contains(message, "mrctl cluster finalize") {
			t.Errorf("unsupportedCoordinatorError(library %d) = %v, %q, want %v and a remedy",
				library, got, message, want)
		}
	}
}
