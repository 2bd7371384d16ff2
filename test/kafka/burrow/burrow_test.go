package burrow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
)

const (
	topic = "orders"
	// idleGroupCount is enough to give every coordinator a consumer group.
	idleGroupCount = 90
)

// Every node is killed in turn, and so is every coordinator's leader.
func TestBurrowSurvivesCoordinatorKills(t *testing.T) {
	dir := t.ArtifactDir()
	cluster, client := harness.StartCluster(t, dir)
	client.CreateTopic(t, topic, 1, nil)
	output, err := cluster.MrctlCommand(testkit.Context(t), "cluster", "defaults", "offsets.topic.enable=true").
		CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl cluster defaults: %v\n%s", err, output)
	}
	testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))

	var produced atomic.Int64
	repeat(t, func(ctx context.Context) {
		record, err := client.ProduceSync(ctx, &kgo.Record{Topic: topic}).First()
		if err == nil {
			produced.Store(record.Offset + 1)
		} else if ctx.Err() == nil {
			t.Errorf("Produce() = %v, want nil", err)
		}
	})

	b := startBurrow(t, dir, client.Addrs)
	stopHealthy := startMember(t, client.Addrs, "healthy", produced.Load)
	stopStalled := startMember(t, client.Addrs, "stalled", func() int64 { return 1 })
	stopStopped := startMember(t, client.Addrs, "stopped", produced.Load)
	b.await(t, "stopped", "OK", time.Time{})
	stopStopped()

	awaitStatuses := func(when string, after time.Time) {
		b.await(t, "healthy", "OK", after)
		stalled := b.await(t, "stalled", "STALL", after)
		stopped := b.await(t, "stopped", "STOP", time.Time{})
		if stalled.Owner != "/127.0.0.1" || stalled.CurrentLag < 1 {
			t.Errorf("%s: Burrow reports %+v for the stalled group, want its owner and a lag", when, stalled)
		}
		t.Logf("%s: Burrow reported OK, STALL (lag %d) and STOP (lag %d) after %v",
			when, stalled.CurrentLag, stopped.CurrentLag, time.Since(after).Round(100*time.Millisecond))
	}
	awaitStatuses("start", time.Now())

	for id := 1; id <= harness.NodeCount; id++ {
		changeIdleGroups(t, client.Addrs, id)
		killedAt, err := cluster.Kill(id)
		testkit.Must(t, err)
		awaitStatuses(fmt.Sprint("kill of node ", id), killedAt)

		testkit.Must(t, cluster.Start(id))
		testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))
	}

	stopHealthy()
	stopStalled()
	want := fetchOffsets(t, client.Addrs)
	got := decodeLastRecords(t, client.Addrs)
	if !maps.Equal(got, want) || len(want) != 3+idleGroupCount*2/3 {
		t.Errorf("the last records are %v, want the %d results of OffsetFetch, %v", got, 3+idleGroupCount*2/3, want)
	}
}

// changeIdleGroups commits for many consumer groups and deletes a third of them, faster than the nodes
// publish.
func changeIdleGroups(t *testing.T, brokers []string, round int) {
	admin := kadm.NewClient(harness.NewClient(t, brokers).Client)
	var deleted []string
	for i := range idleGroupCount {
		group := fmt.Sprint("idle-", i)
		offset := kadm.Offset{Topic: topic, At: int64(100*round + i), LeaderEpoch: int32(round), Metadata: group}
		testkit.Must(t, admin.CommitAllOffsets(testkit.Context(t), group, kadm.Offsets{topic: {0: offset}}))
		if i%3 == round%3 {
			deleted = append(deleted, group)
		}
	}

	results, err := admin.DeleteGroups(testkit.Context(t), deleted...)
	testkit.Must(t, errors.Join(err, results.Error()))
}

type offsetKey struct {
	Group, Topic string
	Partition    int32
}

type offsetValue struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
}

func fetchOffsets(t *testing.T, brokers []string) map[offsetKey]offsetValue {
	admin := kadm.NewClient(harness.NewClient(t, brokers).Client)
	groups, err := admin.ListGroups(testkit.Context(t))
	testkit.Must(t, err)

	all := map[offsetKey]offsetValue{}
	for _, group := range groups.Groups() {
		offsets, err := admin.FetchOffsets(testkit.Context(t), group)
		testkit.Must(t, errors.Join(err, offsets.Error()))
		offsets.Each(func(o kadm.OffsetResponse) {
			all[offsetKey{group, o.Topic, o.Partition}] = offsetValue{o.At, o.LeaderEpoch, o.Metadata}
		})
	}
	return all
}

// decodeLastRecords runs Kafka's console consumer with Kafka's formatter until no more records arrive.
func decodeLastRecords(t *testing.T, brokers []string) map[offsetKey]offsetValue {
	cmd := apachekafka.ToolCommand(testkit.Context(t), filepath.Join(harness.BinDir(t), "kafka", "server"),
		"consumer.ConsoleConsumer", "--bootstrap-server", strings.Join(brokers, ","), "--topic", "__consumer_offsets",
		"--formatter", "org.apache.kafka.tools.consumer.OffsetsMessageFormatter",
		"--from-beginning", "--timeout-ms", "15000")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("the console consumer failed: %v\n%s", err, &stderr)
	}

	last := map[offsetKey]offsetValue{}
	count := 0
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); count++ {
		var record struct {
			Key   struct{ Data offsetKey }
			Value *struct{ Data offsetValue }
		}
		if err := decoder.Decode(&record); err != nil {
			t.Fatalf("the formatter's output is not JSON: %v\n%s", err, output)
		}

		if record.Value == nil {
			delete(last, record.Key.Data)
		} else {
			last[record.Key.Data] = record.Value.Data
		}
	}

	t.Logf("Kafka's formatter decoded %d records, which leave %d offsets", count, len(last))
	return last
}
