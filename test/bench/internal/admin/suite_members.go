package admin

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	sessionTimeoutMillis   = 600_000 // outlasts any pause
	rebalanceTimeoutMillis = 60_000
	joinEpoch, leaveEpoch  = 0, -1 // the special member epochs of a heartbeat
)

// In memberSuite, each group subscribes to a topic with as many partitions as it has members.
var memberSuite = suite{
	name: "members", unit: "members of a group", smallSize: 10,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		f.classicGroup = &classicGroup{fixture: f}
		if err := f.useNewTopic(ctx, f.size, 1); err != nil {
			return err
		}
		return f.classicGroup.form(ctx)
	},
	cases: []benchCase{
		{name: "JoinGroup/rebalance", alsoSends: []string{"SyncGroup"}, plan: func(f *fixture) operation {
			return operation{run: f.classicGroup.rebalance}
		}},
		{name: "Heartbeat", isFlat: true, plan: func(f *fixture) operation {
			g := f.classicGroup
			request := &kmsg.HeartbeatRequest{Group: g.name, Generation: g.generation, MemberID: g.memberIDs[0]}
			return kafkaOp[kmsg.HeartbeatResponse](1, f.toCoordinator(groupKey, g.name, request))
		}},
		{name: "LeaveGroup", plan: func(f *fixture) operation {
			g := &classicGroup{fixture: f}
			return fresh(func() operation {
				members := convert(g.memberIDs, func(id string) kmsg.LeaveGroupRequestMember {
					return kmsg.LeaveGroupRequestMember{MemberID: id}
				})
				request := &kmsg.LeaveGroupRequest{Group: g.name, Members: members}
				return kafkaOp[kmsg.LeaveGroupResponseMember](f.size, f.toCoordinator(groupKey, g.name, request))
			}).withSetup(g.form)
		}},
		{name: "ConsumerGroupHeartbeat/all-join", plan: withMembers(func(m members) operation {
			return m.consumerHeartbeatsOp(joinEpoch).withCleanup(m.consumerHeartbeatsOp(leaveEpoch).do)
		})},
		{name: "ConsumerGroupDescribe", plan: withMembers(func(m members) operation {
			request := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{m.group}}
			return kafkaOp[kmsg.ConsumerGroupDescribeResponseGroupMember](m.size,
				m.toCoordinator(groupKey, m.group, request)).
				withSetup(m.consumerHeartbeatsOp(joinEpoch).do).withCleanup(m.consumerHeartbeatsOp(leaveEpoch).do)
		})},
		{name: "ShareGroupHeartbeat/all-join", plan: withMembers(func(m members) operation {
			return m.shareHeartbeatsOp(joinEpoch).withCleanup(m.shareHeartbeatsOp(leaveEpoch).do)
		})},
		{name: "ShareGroupDescribe", plan: withMembers(func(m members) operation {
			request := &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{m.group}}
			return kafkaOp[kmsg.ShareGroupDescribeResponseGroupMember](m.size,
				m.toCoordinator(groupKey, m.group, request)).
				withSetup(m.shareHeartbeatsOp(joinEpoch).do).withCleanup(m.shareHeartbeatsOp(leaveEpoch).do)
		})},
		{
			name: "rpc.ConsumerHeartbeat/all-join", peer: onKafka("ConsumerGroupHeartbeat/all-join"),
			plan: withMembers(func(m members) operation {
				return operation{run: m.rpcHeartbeats(joinEpoch), after: m.rpcHeartbeats(leaveEpoch)}
			}),
		},
	},
}

// classicGroup is a consumer group of the classic protocol. Each member has its own connection,
// because a JoinGroup request blocks its connection until all members have joined.
type classicGroup struct {
	*fixture
	name         string
	memberIDs    []string
	coordinators []*kgo.Broker // by member
	generation   int32
}

// form starts a new group with f.size members.
func (g *classicGroup) form(ctx context.Context) error {
	g.name, g.generation = g.uniqueName("classic"), 0
	clients, err := g.clients(g.size)
	if err != nil {
		return err
	}

	found, err := g.findCoordinators(ctx, groupKey, g.name)
	if err != nil {
		return err
	}
	g.coordinators = convert(clients, func(c *kgo.Client) *kgo.Broker { return c.Broker(int(found[0].NodeID)) })

	// With their IDs known, the coordinator waits for all members, so the group forms in one rebalance.
	g.memberIDs = make([]string, g.size)
	keepIDs := func(responses []kmsg.JoinGroupResponse) error {
		g.memberIDs = convert(responses, func(r kmsg.JoinGroupResponse) string { return r.MemberID })
		return nil
	}
	getIDs := inspectedKafkaOp(g.size, g.joinRequests, keepIDs, kerr.MemberIDRequired)
	return sequence(eventually(getIDs.do), g.rebalance)(ctx)
}

func (g *classicGroup) joinRequests(context.Context) ([]addressedRequest, error) {
	// A changed subscription makes the coordinator start a rebalance.
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{g.topic}, UserData: fmt.Append(nil, g.generation)}
	protocols := []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	return generate(len(g.memberIDs), func(i int) addressedRequest {
		return addressedRequest{g.coordinators[i], &kmsg.JoinGroupRequest{
			Group: g.name, MemberID: g.memberIDs[i], ProtocolType: "consumer", Protocols: protocols,
			SessionTimeoutMillis: sessionTimeoutMillis, RebalanceTimeoutMillis: rebalanceTimeoutMillis,
		}}
	}), nil
}

// rebalance makes all members join again, and gives each of them one partition.
func (g *classicGroup) rebalance(ctx context.Context) error {
	joined, err := ask[kmsg.JoinGroupResponse](ctx, g.size, g.joinRequests)
	if err != nil {
		return err
	}
	if joined[0].Generation <= g.generation {
		return fmt.Errorf("the group is still in generation %d after all members have joined", g.generation)
	}
	g.generation = joined[0].Generation

	syncRequests := func(context.Context) ([]addressedRequest, error) {
		return generate(g.size, func(i int) addressedRequest {
			return addressedRequest{g.coordinators[i], g.syncRequest(joined[i])}
		}), nil
	}
	hasAssignment := func(r kmsg.SyncGroupResponse) bool { return len(r.MemberAssignment) > 0 }
	return inspectedKafkaOp(g.size, syncRequests, every("an assignment", hasAssignment)).do(ctx)
}

func (g *classicGroup) syncRequest(joined kmsg.JoinGroupResponse) kmsg.Request {
	// Only the response to the group's leader lists the members.
	assignments := generate(len(joined.Members), func(i int) kmsg.SyncGroupRequestGroupAssignment {
		assignment := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: g.topic, Partitions: []int32{int32(i)}}},
		}
		return kmsg.SyncGroupRequestGroupAssignment{
			MemberID: joined.Members[i].MemberID, MemberAssignment: assignment.AppendTo(nil),
		}
	})
	return &kmsg.SyncGroupRequest{
		Group: g.name, Generation: joined.Generation, MemberID: joined.MemberID,
		ProtocolType: joined.ProtocolType, Protocol: joined.Protocol, GroupAssignment: assignments,
	}
}

// members names the members of a group with server-side assignment.
type members struct {
	*fixture
	group string
	ids   []string
}

// withMembers plans each repetition for a new group.
func withMembers(plan func(members) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		return fresh(func() operation {
			return plan(members{f, f.uniqueName("members"), generate(f.size, func(int) string { return rand.Text() })})
		})
	}
}

// fromEach builds one request per member, on the member's own connection.
func (m members) fromEach(build func(memberID string) kmsg.Request) requestBuilder {
	return func(ctx context.Context) ([]addressedRequest, error) {
		clients, err := m.clients(m.size)
		if err != nil {
			return nil, err
		}

		found, err := m.findCoordinators(ctx, groupKey, m.group)
		if err != nil {
			return nil, err
		}

		// The client connects at its first request, which must not be timed.
		requests := convert(clients, func(c *kgo.Client) addressedRequest {
			return addressedRequest{c.Broker(int(found[0].NodeID)), kmsg.NewPtrDescribeClusterRequest()}
		})
		if _, err := sendAll(ctx, requests); err != nil {
			return nil, err
		}

		for i, id := range m.ids {
			requests[i].request = build(id)
		}
		return requests, nil
	}
}

func (m members) consumerHeartbeatsOp(epoch int32) operation {
	return kafkaOp[kmsg.ConsumerGroupHeartbeatResponse](m.size, m.fromEach(func(id string) kmsg.Request {
		request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		request.Group, request.MemberID, request.MemberEpoch = m.group, id, epoch
		if epoch == joinEpoch {
			request.RebalanceTimeoutMillis = rebalanceTimeoutMillis
			request.SubscribedTopicNames = []string{m.topic}
			request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		return request
	}))
}

func (m members) shareHeartbeatsOp(epoch int32) operation {
	return kafkaOp[kmsg.ShareGroupHeartbeatResponse](m.size, m.fromEach(func(id string) kmsg.Request {
		request := &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: id, MemberEpoch: epoch}
		if epoch == joinEpoch {
			request.SubscribedTopicNames = []string{m.topic}
		}
		return request
	}))
}

func (m members) rpcHeartbeats(epoch int32) step {
	return concurrently(convert(m.ids, func(id string) step {
		return rpcOp(m.rpc().ConsumerHeartbeat, &multiraftv1.ConsumerHeartbeatRequest{
			Group: m.group, MemberId: id, MemberEpoch: epoch, Topics: []string{m.topic},
			ReleaseTimeoutMs: rebalanceTimeoutMillis,
		}).do
	})...)
}
