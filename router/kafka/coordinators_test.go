package kafka_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// awaitCoordinators waits until every coordinator of consumer groups has a leader.
func (c *cluster) awaitCoordinators() {
	c.t.Helper()
	testkit.Eventually(c.t, "all coordinators have a leader", func() error {
		_, err := c.ours.ListConsumerGroups(c.ctx)
		return err
	})
}

// awaitCopies waits until the metadata group and the coordinators have so many voters, as all of them know. Another group is that of the
// topic "t".
func (c *cluster) awaitCopies(last uint64, copies int) {
	c.t.Helper()
	for g := uint64(1); g <= last; g++ {
		testkit.Eventually(c.t, fmt.Sprintf("group %d has %d voters", g, copies), func() error {
			d, err := c.ours.DescribeGroup(c.ctx, g)
			voting := 0
			for _, r := range d.GetReplicas() {
				if len(r.GetVoters()) == copies && !r.GetJoint() {
					voting++
				}
			}
			if err == nil && d.GetTopic() != "t" && voting != copies {
				return fmt.Errorf("it is %v", d)
			}
			return err
		})
	}
}

func TestWhatWasCommittedOnOneNodeOutlivesIt(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.topic("t", 1)
	c.fill("t", 10)
	member := c.kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
	if got := member.PollRecords(c.ctx, 7); got.NumRecords() == 0 {
		t.Fatalf("read %v", got.Errors())
	}
	must(t, member.CommitUncommittedOffsets(c.ctx))
	want := member.CommittedOffsets()["t"][0].Offset
	member.Close()
	c.Join()
	c.Join()
	c.awaitCopies(2+16, 3)
	h, err := c.ours.ClusterHealth(c.ctx)
	must(t, err)
	for _, r := range h.GetReasons() {
		if strings.Contains(r.GetWhat(), "__consumer_offsets") {
			t.Errorf("with as many copies as there are nodes: %v", r)
		}
	}
	c.Stop(1)
	if got := c.committed("g", "t", c.Nodes[2].KafkaAddrs()); got != want {
		t.Errorf("committed is %d, was %d", got, want)
	}
}

// committed is how far a group has come in partition 0, as nodes at these addresses say as soon as it has a coordinator.
func (c *cluster) committed(group, topic string, addrs []string) int64 {
	c.t.Helper()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0}}}}}
	var resp *kmsg.OffsetFetchResponse
	testkit.Eventually(c.t, "the group has a coordinator that is up", func() (err error) {
		cl := c.kafka(kgo.SeedBrokers(addrs...)) // a new client, because each one caches the coordinator
		resp, err = req.RequestWith(c.ctx, cl)
		return err
	})
	return resp.Groups[0].Topics[0].Partitions[0].Offset
}
