package grpcapi

import (
	"context"
	"testing"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// callCoordinator sends a request to a consumer group's coordinator on node n, and waits for the
// response.
func callCoordinator[T any](
	ctx context.Context, n *testNode, group string, newRequest func(reply func(T, error)) coordinator.Request,
) (T, error) {
	type result struct {
		value T
		err   error
	}

	done := make(chan result, 1)
	n.direct().Coordinate(group, newRequest(func(v T, err error) { done <- result{v, err} }))
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return *new(T), ctx.Err()
	}
}

// joinGroup adds a member to a consumer group and assigns it partition 0 of topic. It returns the
// coordinator's node and the member ID.
func (c *testCluster) joinGroup(ctx context.Context, group, topic string) (coordinatorNode *testNode, memberID string) {
	c.t.Helper()
	testkit.Eventually(c.t, "a node coordinates the group", func() bool {
		for _, n := range c.nodes {
			if n.direct().Coordinates(group) {
				coordinatorNode = n
			}
		}
		return coordinatorNode != nil
	})

	joined, err := callCoordinator(ctx, coordinatorNode, group,
		func(reply func(coordinator.JoinResponse, error)) coordinator.Request {
			return &coordinator.JoinRequest{
				Group:                group,
				GeneratedMemberID:    "m",
				ClientID:             "program",
				ClientHost:           "/here",
				SessionTimeoutMillis: coordinator.SessionTimeoutMillisMax,
				ProtocolType:         consumerprotocol.Type,
				Protocols:            []*coordinatorv1.Protocol{{Name: "range"}},
				Reply:                reply,
			}
		})
	must(c.t, err)
	_, err = callCoordinator(ctx, coordinatorNode, group,
		func(reply func(coordinator.SyncResponse, error)) coordinator.Request {
			given := consumerprotocol.AppendAssignment(nil, []consumerprotocol.Partitions{{
				Topic:      topic,
				Partitions: []uint32{0},
			}})
			return &coordinator.SyncRequest{
				Group:       group,
				Generation:  joined.Generation,
				MemberID:    joined.MemberID,
				Assignments: map[string][]byte{joined.MemberID: given},
				Reply:       reply,
			}
		})
	must(c.t, err)
	return coordinatorNode, joined.MemberID
}

func TestLagTracksFetchesFromFollowers(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		c.nodes[1].appendValues(ctx, topic, 0, "a", "b", "c")
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])

		at, member := c.joinGroup(ctx, "g", "t")
		look := func() *lag.Measurement {
			var all []*lag.Measurement
			testkit.Eventually(t, "the partition's leader answers", func() bool {
				_, all, _ = at.services.broker.LagMonitor.MeasureCoordinatedGroups(ctx)
				return len(all) == 1 && all[0].LeaderResponse != nil
			})

			p := all[0].Position
			if p.GetMemberId() != member || p.GetEnd() != 3 || p.GetLag() != 3 || p.LagMs == nil ||
				p.GetLagMs() > testkit.Timeout.Milliseconds() {
				t.Errorf("measured consumer position = %v, want member %s, end 3, lag 3 and a time lag of at most %v",
					p, member, testkit.Timeout)
			}
			return all[0]
		}

		st := look()
		if st.SinceLastFetch >= 0 {
			t.Errorf("SinceLastFetch before any fetch = %v, want a negative value", st.SinceLastFetch)
		}

		for id, n := range c.nodes { // any follower will do, so order does not matter
			if id == c.nodes[1].core.Leader(st.RaftGroup).Node {
				continue
			}

			r, err := n.logClient.Read(ctx, &multiraftv1.ReadRequest{
				TopicId:  topic,
				From:     &multiraftv1.ReadRequest_Offset{},
				MemberId: member,
			})
			must(t, err)
			for ; err == nil; _, err = r.Recv() {
			}
			break
		}

		if st := look(); st.SinceLastFetch < 0 || st.SinceLastFetch > testkit.Timeout {
			t.Errorf("SinceLastFetch after a read from a follower = %v, want 0 to %v",
				st.SinceLastFetch, testkit.Timeout)
		}
	})
}

func TestLagOmittedIfLeaderUnreachable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 1)
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])

		at, _ := c.joinGroup(ctx, "g", "t")
		placed, ok := at.core.Table().Meta.Topic(topic)
		if !ok {
			t.Fatal("created topic is missing from the metadata on the coordinator's node, want it present")
		}

		id := raftcore.GroupID(placed.GetPartitions()[0].GetGroupId())
		var leader raftcore.NodeID
		testkit.Eventually(t, "the partition has a leader", func() bool {
			leader = at.core.Leader(id).Node
			return leader != 0
		})

		if leader == at.id {
			at.movePartition(ctx, &multiraftv1.MovePartitionRequest{Topic: "t", Nodes: []uint64{uint64(at.id%3 + 1)}})
			testkit.Eventually(t, "another node leads it", func() bool {
				leader = at.core.Leader(id).Node
				return leader != 0 && leader != at.id
			})
		}

		describe := func() (p *multiraftv1.ConsumerPosition) {
			retryWhileRetriable(t, func() error {
				d, err := at.services.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})
				if err == nil {
					p = d.GetPositions()[0]
				}
				return err
			})
			return p
		}

		testkit.Eventually(t, "the leader reports the end offset", func() bool { return describe().End != nil })
		c.nodes[leader].server.Close()
		if p := describe(); p.End != nil || p.Lag != nil || p.LagMs != nil || p.GetMemberId() == "" {
			t.Errorf("consumer position with the partition leader unreachable = %v, "+
				"want a member ID but no end offset or lag", p)
		}
	})
}
