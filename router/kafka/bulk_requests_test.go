package kafka_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials/insecure"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// clusterMetric sums a metric over all nodes.
func (c *cluster) clusterMetric(name string) (sum int) {
	c.t.Helper()
	for id := range c.Nodes {
		value, ok := c.metricSums(id)[name]
		if !ok {
			c.t.Fatalf("node %d has no metric %s", id, name)
		}
		sum += int(value)
	}
	return sum
}

func (c *cluster) increaseOf(metric string, during func()) int {
	c.t.Helper()
	before := c.clusterMetric(metric)
	during()
	return c.clusterMetric(metric) - before
}

func (c *cluster) getPage(path string) error {
	resp, err := newHTTPClient(c.t).Get("http://" + c.Nodes[1].HTTPAddr() + path)
	if err != nil {
		return err
	}

	_, err = io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}

func TestMonitoringWakesNoPartition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const partitions = 3*coordinatorCount + 1
		c := startCluster(t, 3)
		c.createTopic("idle", partitions)
		cl := c.kafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(partitions) {
			must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "idle", Partition: p}).FirstErr())
		}

		admin := kadm.NewClient(cl)
		wantOffsets := func(want int64) func(kadm.ListedOffsets, error) error {
			return func(listed kadm.ListedOffsets, err error) error {
				for p := range int32(partitions) {
					if got, ok := listed.Lookup("idle", p); !ok || got.Err != nil || got.Offset != want {
						return errors.Join(err, fmt.Errorf("partition %d has %+v, want offset %d", p, got, want))
					}
				}
				return err
			}
		}
		errorOf := func(_ any, err error) error { return err }

		for name, ask := range map[string]func() error{
			"ListOffsets of the end":   func() error { return wantOffsets(1)(admin.ListEndOffsets(c.ctx, "idle")) },
			"ListOffsets of the start": func() error { return wantOffsets(0)(admin.ListStartOffsets(c.ctx, "idle")) },
			"ListOffsets by time": func() error {
				return wantOffsets(0)(admin.ListOffsetsAfterMilli(c.ctx, 1, "idle"))
			},
			"DescribeProducers": func() error {
				return errorOf(admin.DescribeProducers(c.ctx, kadm.TopicsSet{"idle": {0: {}}}))
			},
			"Describe":           func() error { return errorOf(c.goClient.Describe(c.ctx, "idle", true)) },
			"ClusterHealth":      func() error { return errorOf(c.goClient.ClusterHealth(c.ctx)) },
			"the page of topics": func() error { return c.getPage("/topics") },
			"the topic's page":   func() error { return c.getPage("/topic?name=idle") },
			"the last records":   func() error { return c.getPage("/v1/topics/idle/records") },
		} {
			testkit.Eventually(t, "all Raft groups are quiesced", func() bool {
				return c.clusterMetric("replicas_quiet") == 3*(partitions+coordinatorCount)
			})
			woken := c.increaseOf("replica_quiet_ends_total", func() { must(t, ask()) })

			// The console also lists the consumer groups, which can wake each replica of each coordinator.
			if woken >= partitions || woken > 0 && !strings.Contains(name, "page") {
				t.Errorf("%s woke %d replicas, want none of a partition", name, woken)
			}
		}
	})
}

func TestGroupRequestsTakeOneStepPerCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 2)
		var groups []string
		for i := range 400 {
			groups = append(groups, fmt.Sprint("g", i))
		}

		w := c.dialGroupConn(t, groups...)
		fetch := &kmsg.OffsetFetchRequest{Version: 8}
		for i, group := range groups {
			commit := kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1}
			must(t, errors.Join(w.commitOffsets(commit, offsetsToCommit("t", [16]byte{}, int32(i%2)))...))
			fetch.Groups = append(fetch.Groups, kmsg.OffsetFetchRequestGroup{
				Group: group, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0, 1}}},
			})
		}

		iterations := c.increaseOf("replica_iterations_total", func() {
			got := groupRoundTrip[*kmsg.OffsetFetchResponse](w, fetch).Groups
			for i, group := range groups {
				want := []string{"0=7/0 1=-1/0", "0=-1/0 1=7/0"}[i%2]
				if got[i].Group != group || formatOffsets(got[i]) != want {
					t.Errorf("OffsetFetch(%s) = %s for %s, want %s", group, formatOffsets(got[i]), got[i].Group, want)
				}
			}
		})
		if iterations > len(groups)/4 {
			t.Errorf("OffsetFetch of %d groups took %d loop iterations, want a few per coordinator",
				len(groups), iterations)
		}

		entries := c.increaseOf("replica_entries_proposed_total", func() {
			deletion := &kmsg.DeleteGroupsRequest{Groups: append([]string{"missing"}, groups...)}
			got := groupRoundTrip[*kmsg.DeleteGroupsResponse](w, deletion).Groups
			wantErrorCode(t, "DeleteGroups of a missing group", got[0].ErrorCode, kerr.GroupIDNotFound)
			for i, group := range groups {
				if got[i+1].Group != group || got[i+1].ErrorCode != 0 {
					t.Errorf("DeleteGroups(%s) = %+v, want success", group, got[i+1])
				}
			}
		})
		if entries > coordinatorCount {
			t.Errorf("DeleteGroups of %d groups took %d Raft entries, want one per coordinator", len(groups), entries)
		}
	})
}

// The items of a request run concurrently, and each must get its own result.
func TestBulkChangesKeepResultsApart(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.kafkaClient()
		isValid := func(i int) bool { return i%7 != 3 }
		valueOf := func(i int) int { return map[bool]int{true: 86_400_000 + i, false: -5}[isValid(i)] }

		create := &kmsg.MetadataRequest{AllowAutoTopicCreation: true}
		configs, quotas := new(kmsg.IncrementalAlterConfigsRequest), new(kmsg.AlterClientQuotasRequest)
		for i := range 100 {
			name := fmt.Sprint("t", i)
			create.Topics = append(create.Topics, kmsg.MetadataRequestTopic{Topic: &name})
			configs.Resources = append(configs.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "retention.ms", Value: new(fmt.Sprint(valueOf(i)))},
				},
			})
			quotas.Entries = append(quotas.Entries, kmsg.AlterClientQuotasRequestEntry{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &name}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: float64(valueOf(i))}},
			})
		}

		created := sendRequestToNode[*kmsg.MetadataResponse](c, cl, 2, create).Topics
		altered := sendRequestToNode[*kmsg.IncrementalAlterConfigsResponse](c, cl, 2, configs).Resources
		limited := sendRequestToNode[*kmsg.AlterClientQuotasResponse](c, cl, 2, quotas).Entries
		for i, r := range configs.Resources {
			if *created[i].Topic != r.ResourceName || created[i].ErrorCode != 0 ||
				(altered[i].ErrorCode == 0) != isValid(i) || (limited[i].ErrorCode == 0) != isValid(i) {
				t.Errorf("results for %s = %+v, %+v and %+v; want changes to succeed: %v",
					r.ResourceName, created[i], altered[i], limited[i], isValid(i))
			}

			described, err := c.goClient.Describe(c.ctx, r.ResourceName, false)
			must(t, err)
			if got := described.GetRetentionMs(); isValid(i) && got != int64(valueOf(i)) {
				t.Errorf("retention of %s = %d, want %d", r.ResourceName, got, valueOf(i))
			}
		}

		stored, err := kadm.NewClient(cl).DescribeClientQuotas(c.ctx, false, nil)
		must(t, err)
		for _, q := range stored {
			if want := fmt.Sprint("t", int(q.Values[0].Value)-valueOf(0)); *q.Entity[0].Name != want {
				t.Errorf("client %s has the quota of %s", *q.Entity[0].Name, want)
			}
		}
		if len(stored) != 86 {
			t.Errorf("DescribeClientQuotas() lists %d quotas, want 86", len(stored))
		}
	})
}

func TestNodeStatusAwaitsMetadataIndex(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		admin := withAdminClients(c, insecure.NewCredentials()).adminClient
		before, err := admin.NodeStatus(c.ctx, &multiraftv1.NodeStatusRequest{NodeId: 2})
		must(t, err)

		const topics = 5
		want := before.GetMetadataApplied() + topics
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			got, err := admin.NodeStatus(c.ctx, &multiraftv1.NodeStatusRequest{NodeId: 2, AwaitMetadataApplied: want})
			if err != nil || got.GetMetadataApplied() < want {
				t.Errorf("NodeStatus() = index %d, %v, want at least %d", got.GetMetadataApplied(), err, want)
			}
		})

		testkit.AdvanceClock(t, 10*time.Millisecond)
		for i := range topics {
			c.createTopic(fmt.Sprint("t", i), 1)
		}
	})
}
