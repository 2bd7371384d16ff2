package jaeger

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func TestKafkaProduceTraceCoversThreeNodes(t *testing.T) {
	port, err := localcluster.FreePorts(3)
	if err != nil {
		t.Fatal(err)
	}

	flags := map[int][]string{}
	addrs := []string{}
	for id := 1; id <= 3; id++ {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port+id-1))
		flags[id] = []string{"--kafka-addr", addrs[id-1]}
	}

	r := newFixtureWithNodeFlags(t, 0, flags)
	r.runMrctl("topic", "create", "orders", "--partitions", "1", "--replicas", "3")
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	id := ""
	// Produce two traced records, and check only the second record's trace. The new topic's
	// followers may still be catching up when the first record is written.
	for _, digit := range []string{"1", "2"} {
		id = strings.Repeat(digit, 32)
		header := kgo.RecordHeader{Key: "traceparent", Value: []byte("00-" + id + "-b7ad6b7169203331-01")}
		err := cl.ProduceSync(r.ctx, &kgo.Record{Value: []byte("hello"), Headers: []kgo.RecordHeader{header}}).
			FirstErr()
		if err != nil {
			t.Fatal(err)
		}
	}

	want := maps.Clone(expectedAppendSpanCounts)
	delete(want, "append") // The client creates the "append" span, and franz-go does not trace.
	delete(want, "reply")
	t.Logf("the append:\n%s", formatTree(r.waitTrace(id, want)))
}
