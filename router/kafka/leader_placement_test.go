package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func withLongRunningCluster(t *testing.T, size int, change func(*node.Config), test func(*cluster, *kgo.Client)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, size, change)
		c.ctx = t.Context()
		test(c, c.kafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)))
	})
}

// leadersOf returns the leader of each partition according to one node.
func (c *cluster) leadersOf(cl *kgo.Client, node int, topic string) (leaders []int32) {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	for _, p := range sendRequestToNode[*kmsg.MetadataResponse](c, cl, node, req).Topics[0].Partitions {
		leaders = append(leaders, p.Leader)
	}
	return leaders
}

func (c *cluster) createKafkaTopic(cl *kgo.Client, node int, topic string, partitions int32, preference string) {
	c.t.Helper()
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: 3}
	if preference != "" {
		t.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "leaders.preference", Value: &preference}}
	}

	resp := sendRequestToNode[*kmsg.CreateTopicsResponse](c, cl, node,
		&kmsg.CreateTopicsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{t}})
	must(c.t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func TestNewPartitionsHaveLeadersOnEveryNode(t *testing.T) {
	withLongRunningCluster(t, 5, func(*node.Config) {}, func(c *cluster, cl *kgo.Client) {
		for node := 1; node <= 5; node++ {
			topic := fmt.Sprint("t", node)
			wantLeaders := func(request string, partitions int) {
				if got := c.leadersOf(cl, node, topic); len(got) != partitions || slices.Min(got) < 1 {
					t.Errorf("after %s, node %d lists the leaders %v, want %d", request, node, got, partitions)
				}
			}

			c.createKafkaTopic(cl, node, topic, 10, "")
			wantLeaders("CreateTopics", 10)
			sendRequestToNode[*kmsg.CreatePartitionsResponse](c, cl, node, &kmsg.CreatePartitionsRequest{
				TimeoutMillis: 20_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 20}}})
			wantLeaders("CreatePartitions", 20)
		}
	})
}

// steadyLoad produces numbered records to all partitions of a topic in turn.
type steadyLoad struct {
	*cluster
	client     *kgo.Client
	topic      string
	partitions int
	produced   int
}

func (l *steadyLoad) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); testkit.AdvanceClock(l.t, 250*time.Millisecond) {
		record := &kgo.Record{Topic: l.topic, Partition: int32(l.produced % l.partitions),
			Value: fmt.Appendf(nil, "%06d", l.produced)}
		must(l.t, l.client.ProduceSync(l.ctx, record).FirstErr())
		l.produced++
	}
}

func (l *steadyLoad) wantEveryRecordOnce() {
	consumer := l.kafkaClient(kgo.ConsumeTopics(l.topic))
	ctx := testkit.Context(l.t)
	for read := 0; read < l.produced; {
		fetches := consumer.PollFetches(ctx)
		must(l.t, fetches.Err())
		for _, r := range fetches.Records() {
			if want := fmt.Sprintf("%06d", int(r.Offset)*l.partitions+int(r.Partition)); string(r.Value) != want {
				l.t.Fatalf("offset %d of partition %d has record %s, want %s", r.Offset, r.Partition, r.Value, want)
			}
			read++
		}
	}
}

func TestLeadersReturnToPreferredZone(t *testing.T) {
	inRack := func(cfg *node.Config) { cfg.Rack = rackOf(int32(cfg.ID)) }
	withLongRunningCluster(t, 3, inRack, func(c *cluster, cl *kgo.Client) {
		c.createKafkaTopic(cl, 1, "t", 6, "ordered_racks:rack3,rack2")
		load := steadyLoad{cluster: c, client: cl, topic: "t", partitions: 6}
		wantLeader := func(want int32, after time.Duration) {
			t.Helper()
			load.run(after)
			if got := c.leadersOf(cl, 1, "t"); slices.Min(got) != want || slices.Max(got) != want {
				t.Fatalf("the leaders are %v, want all on node %d", got, want)
			}
		}

		wantLeader(3, 5*time.Second)
		c.Stop(3)
		wantLeader(2, 80*time.Second)
		c.Start(3)
		wantLeader(3, 80*time.Second)

		// A node that shuts down hands over to the second choice itself.
		must(t, c.Nodes[3].Handover(c.ctx))
		wantLeader(2, 2*time.Second)
		load.wantEveryRecordOnce()
	})
}

func TestElectLeadersRespectsPreference(t *testing.T) {
	inRack := func(cfg *node.Config) { cfg.Rack = rackOf(int32(cfg.ID)) }
	withLongRunningCluster(t, 3, inRack, func(c *cluster, cl *kgo.Client) {
		c.createKafkaTopic(cl, 1, "t", 1, "racks:rack1")
		alter := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "leaders.preference", Value: new("racks:rack2")},
			}}
		sendRequestToNode[*kmsg.IncrementalAlterConfigsResponse](c, cl, 1, &kmsg.IncrementalAlterConfigsRequest{
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{alter}})
		testkit.AdvanceClock(c.t, 70*time.Second)

		got := sendRequestToNode[*kmsg.ElectLeadersResponse](c, cl, 1, &kmsg.ElectLeadersRequest{TimeoutMillis: 20_000,
			Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
		if leader := c.leadersOf(cl, 1, "t")[0]; leader != 2 || got.ErrorCode != kerr.ElectionNotNeeded.Code ||
			!strings.Contains(*got.ErrorMessage, "preference") {
			t.Errorf("ElectLeaders() = code %d, and node %d leads, want ELECTION_NOT_NEEDED because of the "+
				"preference, and node 2", got.ErrorCode, leader)
		}
	})
}

func TestDescribeConfigsInheritsPreference(t *testing.T) {
	withLongRunningCluster(t, 3, func(*node.Config) {}, func(c *cluster, cl *kgo.Client) {
		// A nil value deletes the setting.
		alter := func(kind kmsg.ConfigResourceType, resource, name string, value *string) {
			change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
			if value == nil {
				change.Op = kmsg.IncrementalAlterConfigOpDelete
			}

			resp := sendRequestToNode[*kmsg.IncrementalAlterConfigsResponse](c, cl, 1,
				&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
					ResourceType: kind, ResourceName: resource,
					Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change},
				}}})
			must(c.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
		}

		// The value and the source of the entry are followed by those of its synonyms.
		wantListed := func(topic string, want ...string) {
			c.t.Helper()
			described := sendRequestToNode[*kmsg.DescribeConfigsResponse](c, cl, 1, &kmsg.DescribeConfigsRequest{
				IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
					{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
				}}).Resources[0]
			must(c.t, kerr.ErrorForCode(described.ErrorCode))

			var got []string
			for _, d := range described.Configs {
				if d.Name != "leaders.preference" {
					continue
				}

				got = append(got, fmt.Sprintf("%s %v", *d.Value, d.Source))
				for _, s := range d.ConfigSynonyms {
					got = append(got, fmt.Sprintf("%s=%s %v", s.Name, *s.Value, s.Source))
				}
			}
			if !slices.Equal(got, want) {
				c.t.Errorf("DescribeConfigs(%s) lists leaders.preference as %q, want %q", topic, got, want)
			}
		}

		c.createKafkaTopic(cl, 1, "inherits", 1, "")
		c.createKafkaTopic(cl, 1, "own", 1, "none")
		c.createKafkaTopic(cl, 1, "redpanda", 1, "")
		alter(kmsg.ConfigResourceTypeTopic, "redpanda", "redpanda.leaders.preference", new("racks:b"))
		wantListed("inherits")

		const inherited = "leaders.preference=racks:a DYNAMIC_DEFAULT_BROKER_CONFIG"
		const builtIn = "leaders.preference= DEFAULT_CONFIG"
		alter(kmsg.ConfigResourceTypeBroker, "", "leaders.preference", new("racks:a"))
		wantListed("inherits", "racks:a DYNAMIC_DEFAULT_BROKER_CONFIG", inherited, builtIn)
		wantListed("own", "none DYNAMIC_TOPIC_CONFIG", "leaders.preference=none DYNAMIC_TOPIC_CONFIG",
			inherited, builtIn)
		wantListed("redpanda")

		alter(kmsg.ConfigResourceTypeBroker, "", "leaders.preference", nil)
		wantListed("inherits")
	})
}

// One of ten topics is busy. Its partitions get equally many bytes, so a node's share of the bytes is
// its share of the leaders.
func TestGrowthSpreadsBusyTopic(t *testing.T) {
	rebalanceSoon := func(cfg *node.Config) { cfg.RebalanceAfter = 2 * time.Second }
	withLongRunningCluster(t, 3, rebalanceSoon, func(c *cluster, cl *kgo.Client) {
		for i := range 10 {
			c.createKafkaTopic(cl, 1, fmt.Sprint("t", i), 12, "")
		}
		for range 3 {
			c.AddNode(rebalanceSoon)
		}

		load := steadyLoad{cluster: c, client: cl, topic: "t4", partitions: 12}
		load.run(150 * time.Second)

		shares := make([]int, 6)
		for _, leader := range c.leadersOf(cl, 1, load.topic) {
			shares[leader-1]++
		}
		if slices.Min(shares) != 2 {
			t.Errorf("the nodes lead %v partitions of the busy topic, want 2 each", shares)
		}
		load.wantEveryRecordOnce()
	})
}
