package grpcapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// awaitCoordinators waits until the nodes serve consumer groups.
func awaitCoordinators(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		testkit.Eventually(t, "consumer groups are coordinated", func() bool {
			_, err := multiraftv1.NewConsumerServiceClient(n.clientConn).ListConsumerGroups(testkit.Context(t),
				&multiraftv1.ListConsumerGroupsRequest{})
			return err == nil
		})
	}
}

func offsetToCommit(topic uint64, partition uint32, offset int64) *multiraftv1.OffsetToCommit {
	return &multiraftv1.OffsetToCommit{TopicId: topic, Partition: partition, Offset: offset, Metadata: "by hand"}
}

func TestConsumerGroupAdminViaAnyNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 2, 3)
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])

		groups := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		for i, g := range groups {
			client := multiraftv1.NewConsumerServiceClient(c.nodes[raftcore.NodeID(i%3+1)].clientConn)
			retryWhileRetriable(t, func() error {
				_, err := client.CommitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{
					Group:   g,
					Offsets: []*multiraftv1.OffsetToCommit{offsetToCommit(topic, 1, int64(i))},
				})
				return err
			})
		}

		for _, n := range c.nodes {
			client := multiraftv1.NewConsumerServiceClient(n.clientConn)
			list, err := client.ListConsumerGroups(ctx, &multiraftv1.ListConsumerGroupsRequest{})
			must(t, err)
			var names []string
			for _, g := range list.GetGroups() {
				names = append(names, g.GetGroup())
			}

			if !slices.Equal(names, groups) {
				t.Errorf("node %d: ListConsumerGroups() = %q, want %q", n.id, names, groups)
			}

			for i, g := range groups {
				wantCommittedOffset(ctx, t, client, g, int64(i))
			}
		}

		client := multiraftv1.NewConsumerServiceClient(c.nodes[1].clientConn)
		_, err := client.DeleteConsumerGroup(ctx, &multiraftv1.DeleteConsumerGroupRequest{Group: "a"})
		must(t, err)
		_, err = client.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: "a"})
		wantReason(t, err, reason.UnknownConsumerGroup)
	})
}

// Status and health must include the coordinators' Raft groups, because consumer groups stall when
// their coordinator is unavailable.
func TestHealthAndStatusListCoordinators(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])
		st, err := c.nodes[1].adminClient.ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
		must(t, err)

		coordinators := c.nodes[1].core.Table().Meta.Coordinators().GetPartitions()
		if int(st.GetGroups()) != 1+len(coordinators) || st.GetNodes()[0].GetReplicas() != st.GetGroups() {
			t.Errorf(
				"ClusterStatus() = %d groups and %d replicas on the first node, want both to be "+
					"%d coordinators + 1", st.GetGroups(), st.GetNodes()[0].GetReplicas(), len(coordinators))
		}

		c.killNode(3)
		testkit.Eventually(t, "health misses a coordinator's replica", func() bool {
			h, err := c.nodes[1].adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			return err == nil && slices.ContainsFunc(h.GetReasons(), func(r *multiraftv1.HealthReason) bool {
				return strings.HasSuffix(r.GetWhat(), "(consumer group coordinator 0) is under-replicated")
			})
		})
	})
}

func wantCommittedOffset(
	ctx context.Context, t *testing.T, client multiraftv1.ConsumerServiceClient, group string, offset int64,
) {
	t.Helper()
	d, err := client.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: group})
	must(t, err)
	if d.GetState() != multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY || len(d.GetPositions()) != 1 {
		t.Fatalf("DescribeConsumerGroup(%q) = %v, want an empty group with 1 position", group, d)
	}

	p := d.GetPositions()[0]
	if p.GetTopic() != "t" || p.GetPartition() != 1 || p.GetCommitted() != offset || p.GetMetadata() != "by hand" ||
		p.GetCommittedTimeMs() == 0 {
		t.Errorf(
			"position of group %s = %v, want topic t, partition 1, offset %d, "+
				"metadata \"by hand\" and a commit time", group, p, offset)
	}
}

// addConsumerGroupCases adds the error cases for consumer groups. The first of them raises the
// cluster version, so add any case that needs the initial cluster version before calling this
// method.
func (r *rpcErrorFixture) addConsumerGroupCases() {
	const group = "g"
	client := multiraftv1.NewConsumerServiceClient(r.clientConn)
	list := func(coordinator *uint32) func() error {
		return func() error {
			_, err := client.ListConsumerGroups(r.ctx, &multiraftv1.ListConsumerGroupsRequest{Coordinator: coordinator})
			return err
		}
	}

	describe := func(group string) func() error {
		return func() error {
			_, err := client.DescribeConsumerGroup(r.ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: group})
			return err
		}
	}

	deleteGroup := func(group string) func() error {
		return func() error {
			_, err := client.DeleteConsumerGroup(r.ctx, &multiraftv1.DeleteConsumerGroupRequest{Group: group})
			return err
		}
	}

	commit := func(group string, offsets ...*multiraftv1.OffsetToCommit) func() error {
		return func() error {
			_, err := client.CommitOffsets(r.ctx, &multiraftv1.CommitOffsetsRequest{Group: group, Offsets: offsets})
			return err
		}
	}

	beyond := uint32(1000)
	r.addCase("ConsumerService.ListConsumerGroups", reason.InvalidArgument, func() error {
		awaitCoordinators(r.t, r.testNode)
		return list(&beyond)()
	})

	for rpc, call := range map[string]func() error{
		"ConsumerService.ListConsumerGroups":    list(nil),
		"ConsumerService.DescribeConsumerGroup": describe(group),
		"ConsumerService.DeleteConsumerGroup":   deleteGroup(group),
		"ConsumerService.CommitOffsets":         commit(group, offsetToCommit(r.topicID, 0, 1)),
	} {
		r.addReplicaErrorCases(rpc, call)
	}

	r.addCase("ConsumerService.MeasureLag", reason.InvalidArgument, func() error {
		_, err := client.MeasureLag(r.ctx, &multiraftv1.MeasureLagRequest{
			Questions: make([]*multiraftv1.LagQuestion, lag.QueriesPerRPCMax+1),
		})
		return err
	})

	r.addCase("ConsumerService.DescribeConsumerGroup", reason.UnknownConsumerGroup, describe("nobody"))
	r.addCase("ConsumerService.DeleteConsumerGroup", reason.UnknownConsumerGroup, deleteGroup("nobody"))
	r.addCase("ConsumerService.DeleteConsumerGroup", reason.ConsumerGroupInUse,
		r.withReplicaError(coordinator.ErrGroupNotEmpty, deleteGroup(group)))
	r.addCase("ConsumerService.CommitOffsets", reason.ConsumerGroupInUse,
		r.withReplicaError(coordinator.ErrUnknownMember, commit(group, offsetToCommit(r.topicID, 0, 1))))
	r.addCase("ConsumerService.CommitOffsets", reason.UnknownTopic, commit(group, offsetToCommit(99, 0, 1)))
	r.addCase("ConsumerService.CommitOffsets", reason.UnknownPartition, commit(group, offsetToCommit(r.topicID, 7, 1)))
	r.addCase("ConsumerService.CommitOffsets", reason.InvalidArgument, commit(group))
	r.addCase("ConsumerService.CommitOffsets", reason.InvalidArgument, commit("", offsetToCommit(r.topicID, 0, 1)))
	r.addCase("ConsumerService.CommitOffsets", reason.InvalidArgument, commit(group, offsetToCommit(r.topicID, 0, -1)))
	r.addConsumerMemberCases(client, group)
}
