package grpcapi

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func newHeartbeatRequest(
	group, member string, epoch int32, assignment ...*multiraftv1.PartitionsOfTopic,
) *multiraftv1.ConsumerHeartbeatRequest {
	return &multiraftv1.ConsumerHeartbeatRequest{
		Group:            group,
		MemberId:         member,
		MemberEpoch:      epoch,
		Topics:           []string{"t"},
		Reads:            assignment,
		ReleaseTimeoutMs: 60_000,
		ClientId:         "test",
	}
}

func TestConsumerRebalanceViaAnyNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 2, 3)
		awaitCoordinators(t, c.nodes[1], c.nodes[2], c.nodes[3])

		turn := 0
		// callAnyNode runs a call and retries it, each time on a different node, until no election is
		// in progress.
		callAnyNode := func(call func(multiraftv1.ConsumerServiceClient) error) {
			t.Helper()
			retryWhileRetriable(t, func() error {
				turn++
				return call(multiraftv1.NewConsumerServiceClient(c.nodes[raftcore.NodeID(turn%3+1)].clientConn))
			})
		}

		assigned := map[string]*multiraftv1.ConsumerHeartbeatResponse{"a": {}, "b": {}}
		// heartbeat sends a heartbeat that confirms the member's last assignment. It returns the number
		// of partitions in the new assignment.
		heartbeat := func(member string) (partitions int) {
			t.Helper()
			callAnyNode(func(s multiraftv1.ConsumerServiceClient) error {
				resp, err := s.ConsumerHeartbeat(ctx,
					newHeartbeatRequest("g", member, assigned[member].GetMemberEpoch(), assigned[member].GetReads()...))
				if err == nil {
					assigned[member] = resp
				}
				return err
			})

			for _, topic := range assigned[member].GetReads() {
				partitions += len(topic.GetPartitions())
			}
			return partitions
		}

		if n := heartbeat("a"); n != 2 {
			t.Errorf("heartbeat of the only member assigned %d partitions, want 2", n)
		}

		callAnyNode(func(s multiraftv1.ConsumerServiceClient) error {
			_, err := s.CommitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{
				Group:       "g",
				MemberId:    "a",
				MemberEpoch: assigned["a"].GetMemberEpoch(),
				Offsets:     []*multiraftv1.OffsetToCommit{offsetToCommit(topic, 0, 5), offsetToCommit(topic, 1, 5)},
			})
			return err
		})

		b := heartbeat("b")
		a := heartbeat("a")
		stillB := heartbeat("b")
		stillA := heartbeat("a")
		if b != 0 || a != 1 || stillB != 0 || stillA != 1 {
			t.Errorf("before member a confirmed the revocation, heartbeats assigned b %d, %d partitions and a %d, "+
				"%d, want 0, 0 and 1, 1", b, stillB, a, stillA)
		}
		if n := heartbeat("b"); n != 1 {
			t.Fatalf("after member a confirmed the revocation, b was assigned %d partitions, want 1", n)
		}

		at := assigned["b"].GetCommitted()
		if len(at) != 1 || at[0].GetCommitted() != 5 ||
			at[0].GetPartition() != assigned["b"].GetReads()[0].GetPartitions()[0] {
			t.Errorf("committed offsets of b = %v, want 5 for its assigned partition", at)
		}

		callAnyNode(func(s multiraftv1.ConsumerServiceClient) error {
			d, err := s.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})
			if err == nil &&
				(d.GetState() != multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE ||
					len(d.GetMembers()) != 2 ||
					d.GetMembers()[0].GetHost() != "/127.0.0.1" || d.GetPositions()[0].GetMemberId() == "") {
				t.Errorf("DescribeConsumerGroup() = %v, want a stable group with 2 members, "+
					"host /127.0.0.1 and an assigned partition", d)
			}
			return err
		})

		assigned["a"].MemberEpoch = coordinator.MemberEpochLeave
		heartbeat("a")
		if n := heartbeat("b"); n != 2 {
			t.Errorf("after member a left, b was assigned %d partitions, want 2", n)
		}
	})
}

// addConsumerMemberCases adds the error cases for consumer group members.
func (r *rpcErrorFixture) addConsumerMemberCases(client multiraftv1.ConsumerServiceClient, group string) {
	member := func(change func(*multiraftv1.ConsumerHeartbeatRequest)) func() error {
		return func() error {
			req := newHeartbeatRequest(group, "m", 0)
			change(req)
			_, err := client.ConsumerHeartbeat(r.ctx, req)
			return err
		}
	}

	unchanged := func(*multiraftv1.ConsumerHeartbeatRequest) {}
	r.addMultiStepErrorCases("ConsumerService.ConsumerHeartbeat", member(unchanged))
	r.addCase("ConsumerService.CommitOffsets", reason.ConsumerReplaced, func() error {
		_, err := client.CommitOffsets(r.ctx, &multiraftv1.CommitOffsetsRequest{
			Group:       group,
			MemberId:    "gone",
			MemberEpoch: 3,
			Offsets:     []*multiraftv1.OffsetToCommit{offsetToCommit(r.topicID, 0, 1)},
		})
		return err
	})

	r.addCase("ConsumerService.ConsumerHeartbeat", reason.ConsumerReplaced,
		member(func(req *multiraftv1.ConsumerHeartbeatRequest) { req.MemberEpoch = 7 }))
	r.addCase("ConsumerService.ConsumerHeartbeat", reason.ConsumerGroupInUse,
		r.withReplicaError(coordinator.ErrCannotConvertGroup, member(unchanged)))

	for _, change := range []func(*multiraftv1.ConsumerHeartbeatRequest){
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.Group = "" },
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.MemberId = "" },
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.MemberEpoch = -2 },
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.Topics = nil },
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.ReleaseTimeoutMs = 0 },
		func(req *multiraftv1.ConsumerHeartbeatRequest) { req.ClientId = strings.Repeat("x", 2000) },
	} {
		r.addCase("ConsumerService.ConsumerHeartbeat", reason.InvalidArgument, member(change))
	}
}
