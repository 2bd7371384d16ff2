package main

import (
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These member epochs in ConsumerGroupHeartbeat have special meanings.
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	staticLeaveEpoch = -2 // a static member leaves, and its assignment is kept for its instance ID
)

// consumerGroup drives the members of a consumer group that uses ConsumerGroupHeartbeat (KIP-848).
type consumerGroup struct {
	s       *script
	members []*consumerMember
}

type consumerMember struct {
	id         string
	instanceID *string
	epoch      int32
	// mayUseSecondTopic is true for the only member that may subscribe to topic "b" instead of "a".
	// No member subscribes to both topics, so that every assignor gives a member the same number of
	// partitions.
	mayUseSecondTopic bool
	assigned          []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// heartbeatRequest returns a ConsumerGroupHeartbeat request that changes neither the member's
// subscription nor its assignment.
func (g *consumerGroup) heartbeatRequest(version int16, m *consumerMember) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version:                version,
		Group:                  g.s.groups.name(kip848GroupLabel),
		MemberID:               m.id,
		MemberEpoch:            m.epoch,
		RebalanceTimeoutMillis: -1,
	}
}

// joinRequest returns the heartbeat with which a member joins and subscribes to the topic "a".
func (g *consumerGroup) joinRequest(version int16, m *consumerMember) *kmsg.ConsumerGroupHeartbeatRequest {
	req := g.heartbeatRequest(version, m)
	if m.id == "" && version >= 1 { // From version 1, the client chooses its member ID.
		req.MemberID = g.s.uniqueName("member")
	}

	req.MemberEpoch = joinEpoch
	req.InstanceID = m.instanceID
	req.RebalanceTimeoutMillis = memberTimeoutMillis
	req.SubscribedTopicNames = []string{g.s.name("a")}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return req
}

func (g *consumerGroup) newMember() *consumerMember {
	return &consumerMember{
		mayUseSecondTopic: slices.ContainsFunc(g.members, func(m *consumerMember) bool { return !m.mayUseSecondTopic }),
	}
}

// ensureMember returns a member. If the consumer group has none, a member joins.
func (g *consumerGroup) ensureMember() *consumerMember {
	if len(g.members) == 0 {
		m := g.newMember()
		g.heartbeat(m, g.joinRequest(latestVersion(g.s, kmsg.ConsumerGroupHeartbeat), m))
	}
	if len(g.members) == 0 {
		g.s.must(errors.New("a new member could not join an empty consumer group"))
	}
	return pick(g.s, g.members...)
}

// heartbeat sends a member's request, and updates the member from the response.
func (g *consumerGroup) heartbeat(m *consumerMember, req *kmsg.ConsumerGroupHeartbeatRequest) {
	if resp, ok := g.s.send(g.s.routeToCoordinator(), req).(*kmsg.ConsumerGroupHeartbeatResponse); ok {
		g.applyHeartbeatResponse(m, req, resp)
	}
}

func (g *consumerGroup) applyHeartbeatResponse(
	m *consumerMember, req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse,
) {
	if resp.ErrorCode != 0 {
		return
	}
	if resp.MemberEpoch == leaveEpoch {
		g.members = slices.DeleteFunc(g.members, func(other *consumerMember) bool { return other == m })
		return
	}

	m.id = req.MemberID
	if m.id == "" && resp.MemberID != nil {
		m.id = *resp.MemberID
		g.s.registerAlias(m.id, "member")
	}

	m.epoch = resp.MemberEpoch
	if resp.Assignment != nil {
		m.assigned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			m.assigned = append(m.assigned, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID:    t.TopicID,
				Partitions: t.Partitions,
			})
		}

		aliases := g.s.transcript.Aliases
		slices.SortFunc(m.assigned, func(a, b kmsg.ConsumerGroupHeartbeatRequestTopic) int {
			return cmp.Compare(aliases[topicIDText(a.TopicID)], aliases[topicIDText(b.TopicID)])
		})
	}

	if !slices.Contains(g.members, m) {
		g.members = append(g.members, m)
	}
}

// acknowledgeAssignment sends a heartbeat in which the member reports that it owns its assignment.
func (g *consumerGroup) acknowledgeAssignment(version int16, m *consumerMember) {
	req := g.heartbeatRequest(version, m)
	req.Topics = m.assigned
	g.heartbeat(m, req)
}

func (g *consumerGroup) pickSubscription(m *consumerMember) []string {
	s := g.s
	if m.mayUseSecondTopic && chance(s, 30) {
		return []string{s.name("b")}
	}
	return pickUsualOrUnusual(s, []string{s.name("a")}, []string{}, []string{s.name("a"), s.name("missing")},
		[]string{s.name("a"), s.name("a")})
}

func sendRandomConsumerGroupHeartbeat(s *script, version int16) {
	ensureDataTopics(s)
	g := &s.groups.consumer
	if len(g.members) == 0 || len(g.members) < groupMembersMax && chance(s, 30) {
		m := g.newMember()
		if chance(s, 30) {
			m.instanceID = new(s.uniqueName("instance"))
		}
		g.sendRandomJoin(version, m)
		return
	}

	m := pick(s, g.members...)
	req := g.heartbeatRequest(version, m)
	switch {
	case m.epoch == staticLeaveEpoch:
		s.annotateNextRequest("restart of a static member")
		restarted := *m
		restarted.id = ""
		req = g.joinRequest(version, &restarted)
	case chance(s, 10):
		req.MemberEpoch = leaveEpoch
		if m.instanceID != nil {
			req.MemberEpoch = pick[int32](s, leaveEpoch, staticLeaveEpoch)
			req.InstanceID = m.instanceID
		}
	case chance(s, 10):
		s.annotateNextRequest("rejoin")
		req = g.joinRequest(version, m)
	case chance(s, 15):
		req.SubscribedTopicNames = g.pickSubscription(m)
	case chance(s, 20):
		makeHeartbeatInvalid(s, m, req)
	case !chance(s, 25):
		req.Topics = m.assigned
	}

	g.heartbeat(m, req)
}

func (g *consumerGroup) sendRandomJoin(version int16, m *consumerMember) {
	s := g.s
	req := g.joinRequest(version, m)
	req.SubscribedTopicNames = g.pickSubscription(m)
	req.RackID = pickUsualOrUnusual(s, nil, new("rack1"), new(""))
	req.ServerAssignor = pickUsualOrUnusual(s, nil, new("uniform"), new("range"), new("unknown"))

	if chance(s, 25) {
		switch s.rand.IntN(8) {
		case 0:
			req.RebalanceTimeoutMillis = -1
		case 1:
			req.SubscribedTopicNames = nil
		case 2:
			req.Topics = pick(s, nil, []kmsg.ConsumerGroupHeartbeatRequestTopic{{
				TopicID:    unknownTopicID,
				Partitions: []int32{0},
			}})
		case 3:
			req.Group = pick(s, "", s.groups.name(secondaryBrokerGroupLabel))
		case 4:
			req.MemberID = ""
		case 5:
			req.InstanceID = new("")
		case 6:
			req.SubscribedTopicRegex = new("(")
		case 7:
			if len(g.members) > 0 && g.members[0].instanceID != nil && g.members[0].epoch > 0 {
				s.annotateNextRequest("instance ID in use")
				req.InstanceID = g.members[0].instanceID
			}
		}
	}

	g.heartbeat(m, req)
}

// makeHeartbeatInvalid changes a member's heartbeat so that the coordinator should reject it.
func makeHeartbeatInvalid(s *script, m *consumerMember, req *kmsg.ConsumerGroupHeartbeatRequest) {
	change := pick(s, "future epoch", "epoch -3", "unknown member", "empty member ID", "unknown instance",
		"unknown group", "static leave without instance")
	s.annotateNextRequest(change)
	switch change {
	case "future epoch":
		req.MemberEpoch += 100
	case "epoch -3":
		req.MemberEpoch = -3
	case "unknown member":
		req.MemberID = s.name("stranger")
		req.MemberEpoch = pick(s, m.epoch, leaveEpoch)
	case "empty member ID":
		req.MemberID = ""
	case "unknown instance":
		req.InstanceID = new("stranger")
	case "unknown group":
		req.Group = s.groups.name(missingGroupLabel)
	case "static leave without instance":
		req.MemberEpoch = staticLeaveEpoch
	}
}

func sendRandomConsumerGroupDescribe(s *script, version int16) {
	ensureGroups(s)
	names := randomNames(s, func() string { return pick(s, s.groups.name(kip848GroupLabel), s.groups.pickName()) })
	s.send(s.routeToCoordinator(), &kmsg.ConsumerGroupDescribeRequest{
		Version:                     version,
		Groups:                      names,
		IncludeAuthorizedOperations: chance(s, 50),
	})
}

// removeMembers makes all members leave the consumer group. The requests are not recorded for the
// comparison.
func (g *consumerGroup) removeMembers() {
	for _, m := range g.members {
		req := g.heartbeatRequest(0, m)
		req.MemberEpoch = leaveEpoch
		// The error code does not matter: a member that is already gone needs no removal.
		_, err := call[kmsg.Response](g.s.client, g.s.primaryBroker, req)
		g.s.must(err)
	}
}
