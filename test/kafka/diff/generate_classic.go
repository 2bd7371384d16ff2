package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// groupMembersMax limits the members of a consumer group. With three members, two would remain
	// when the group's leader leaves, and Kafka and multiraftd might choose different successors.
	groupMembersMax = 2
	// memberTimeoutMillis is the session and rebalance timeout of consumer group members. It is
	// long enough that no member expires during a test script.
	memberTimeoutMillis     = 300_000
	sessionTimeoutMillisMin = 6000
	sessionTimeoutMillisMax = 1_800_000

	staticMembershipVersionMin = 5 // first JoinGroup version with static membership

	statePreparing  = "PreparingRebalance"
	stateCompleting = "CompletingRebalance"
)

// classicGroup drives the members of a consumer group that uses JoinGroup and SyncGroup. After each
// step of a test script, no member has a request in flight, and the consumer group is not in the
// PreparingRebalance state.
type classicGroup struct {
	s          *script
	members    []*classicMember
	leader     *classicMember
	generation int32
	protocol   *string
}

type classicMember struct {
	// lastJoinRequest is the member's last successful JoinGroup request, with the member ID from
	// the response.
	lastJoinRequest kmsg.JoinGroupRequest
}

func (g *classicGroup) name() string { return g.s.groups.name(classicGroupLabel) }

func (g *classicGroup) identityOf(m *classicMember) memberIdentity {
	return memberIdentity{g.name(), m.lastJoinRequest.MemberID, m.lastJoinRequest.InstanceID, g.generation}
}

// protocols returns one JoinGroup protocol per name. Each subscribes to the script's topic "a".
func (g *classicGroup) protocols(userData string, names ...string) (all []kmsg.JoinGroupRequestProtocol) {
	metadata := kmsg.ConsumerMemberMetadata{Topics: []string{g.s.name("a")}, UserData: []byte(userData)}
	for _, name := range names {
		all = append(all, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata.AppendTo(nil)})
	}
	return all
}

// firstJoinRequest returns the request with which a new member joins.
func (g *classicGroup) firstJoinRequest(version int16) kmsg.JoinGroupRequest {
	return kmsg.JoinGroupRequest{
		Version:                version,
		Group:                  g.name(),
		SessionTimeoutMillis:   memberTimeoutMillis,
		RebalanceTimeoutMillis: memberTimeoutMillis,
		ProtocolType:           "consumer",
		Protocols:              g.protocols("", "range", "roundrobin"),
	}
}

// ensureMember returns a member. If the consumer group has none, a member joins.
func (g *classicGroup) ensureMember() *classicMember {
	if len(g.members) == 0 {
		g.join(new(classicMember), g.firstJoinRequest(latestVersion(g.s, kmsg.JoinGroup)))
	}
	if len(g.members) == 0 {
		g.s.must(errors.New("a new member could not join an empty consumer group"))
	}
	return pick(g.s, g.members...)
}

// describe returns the coordinator's view of the consumer group. The request is not recorded for
// the comparison.
func (g *classicGroup) describe() kmsg.DescribeGroupsResponseGroup {
	resp, err := call[*kmsg.DescribeGroupsResponse](g.s.client, g.s.primaryBroker, &kmsg.DescribeGroupsRequest{
		Version: 5,
		Groups:  []string{g.name()},
	})
	g.s.must(err)
	g.s.must(firstError(resp))
	if len(resp.Groups) != 1 {
		g.s.must(fmt.Errorf("DescribeGroups returned %d consumer groups instead of 1", len(resp.Groups)))
	}
	return resp.Groups[0]
}

// join sends a member's JoinGroup request. If that starts a rebalance, join also makes the consumer
// group's other member rejoin, so that the rebalance can finish.
func (g *classicGroup) join(m *classicMember, req kmsg.JoinGroupRequest) {
	others := slices.DeleteFunc(slices.Clone(g.members), func(other *classicMember) bool { return other == m })
	pending := g.s.sendAsync(g.s.routeToCoordinator(), &req)
	if len(others) > 0 {
		g.s.await("JoinGroup has returned or has started a rebalance", func() error {
			if state := g.describe().State; !pending.finished() && state != statePreparing {
				return fmt.Errorf("the state is %s", state)
			}
			return nil
		})

		if !pending.finished() {
			g.rejoin(others[0])
		}
	}

	resp, ok := pending.wait().(*kmsg.JoinGroupResponse)
	if ok && resp.ErrorCode == kerr.MemberIDRequired.Code && req.MemberID == "" && resp.MemberID != "" {
		g.s.registerAlias(resp.MemberID, "member")
		req.MemberID = resp.MemberID
		g.join(m, req)
	} else if ok {
		g.applyJoinResponse(m, req, resp)
	}
}

// rejoin makes a member discover the rebalance in progress, and then join the consumer group again.
func (g *classicGroup) rejoin(m *classicMember) {
	s := g.s
	id := g.identityOf(m)
	s.annotateNextRequest("during a rebalance")
	switch pick(s, kmsg.Heartbeat, kmsg.Heartbeat, kmsg.SyncGroup, kmsg.OffsetCommit, kmsg.DescribeGroups) {
	case kmsg.Heartbeat:
		s.send(s.routeToCoordinator(), heartbeatRequest(pickVersion(s, kmsg.Heartbeat), id))
	case kmsg.SyncGroup:
		s.send(s.routeToCoordinator(), g.syncRequest(pickVersion(s, kmsg.SyncGroup), id))
	case kmsg.OffsetCommit:
		s.send(s.routeToCoordinator(),
			commitRequest(pickVersion(s, kmsg.OffsetCommit), id, s.topics.liveByName[s.name("a")], 1, 0))
	default:
		s.send(s.routeToCoordinator(), &kmsg.DescribeGroupsRequest{
			Version: pickVersion(s, kmsg.DescribeGroups),
			Groups:  []string{id.group},
		})
	}

	if resp, ok := s.send(s.routeToCoordinator(), &m.lastJoinRequest).(*kmsg.JoinGroupResponse); ok {
		g.applyJoinResponse(m, m.lastJoinRequest, resp)
	}
}

func (g *classicGroup) applyJoinResponse(m *classicMember, req kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse) {
	if resp.ErrorCode != 0 {
		return
	}

	g.s.registerAlias(resp.MemberID, "member")
	m.lastJoinRequest = req
	g.generation = resp.Generation
	g.protocol = resp.Protocol
	m.lastJoinRequest.MemberID = resp.MemberID
	if resp.LeaderID == resp.MemberID {
		g.leader = m
	}
	if !slices.Contains(g.members, m) {
		g.members = append(g.members, m)
	}

	// Wait until the coordinator has stored the consumer group, which Kafka does in the background.
	g.s.groups.awaitCoordinatorWrites()
}

func sendRandomJoinGroup(s *script, version int16) {
	g := &s.groups.classic
	m := new(classicMember)
	req := g.firstJoinRequest(version)
	if len(g.members) == groupMembersMax || len(g.members) > 0 && pick(s, true, false) {
		m = pick(s, g.members...)
		req = m.lastJoinRequest
		req.Version = version
		if req.InstanceID != nil && version >= staticMembershipVersionMin && chance(s, 50) {
			s.annotateNextRequest("restart of a static member")
			req.MemberID = ""
		}
		if chance(s, 40) {
			req.Protocols = g.protocols(pick(s, "", "changed"), "range", "roundrobin")
		}
	} else if version >= staticMembershipVersionMin && chance(s, 40) {
		req.InstanceID = new(s.uniqueName("instance"))
	}

	req.Reason = pickUsualOrUnusual(s, nil, new("a reason"))
	if chance(s, 30) {
		mutateJoinRequest(s, &req)
	}
	g.join(m, req)
}

// mutateJoinRequest changes one field of a JoinGroup request to an unusual or invalid value.
func mutateJoinRequest(s *script, req *kmsg.JoinGroupRequest) {
	switch s.rand.IntN(7) {
	case 0:
		req.SessionTimeoutMillis = pick[int32](s, sessionTimeoutMillisMin-1, sessionTimeoutMillisMax,
			sessionTimeoutMillisMax+1, 0, -1)
	case 1:
		req.MemberID = s.name("stranger")
	case 2:
		req.ProtocolType = pick(s, "", "connect")
	case 3:
		req.Protocols = s.groups.classic.protocols("",
			pick(s, []string{}, []string{"roundrobin"}, []string{"sticky"})...)
	case 4:
		req.Group = s.groups.name(secondaryBrokerGroupLabel)
	case 5:
		req.Group = ""
	case 6:
		req.Group, req.MemberID = s.groups.name(missingGroupLabel), s.name("stranger")
	}
}

// syncRequest returns a SyncGroup request without assignments.
func (g *classicGroup) syncRequest(version int16, id memberIdentity) *kmsg.SyncGroupRequest {
	return &kmsg.SyncGroupRequest{
		Version:      version,
		Group:        id.group,
		Generation:   id.generation,
		MemberID:     id.memberID,
		InstanceID:   id.instanceID,
		ProtocolType: &g.leader.lastJoinRequest.ProtocolType,
		Protocol:     g.protocol,
	}
}

// assignments returns SyncGroup assignments that give each member one partition of the topic "a".
func (g *classicGroup) assignments() (all []kmsg.SyncGroupRequestGroupAssignment) {
	for i, m := range g.members {
		assigned := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: g.s.name("a"), Partitions: []int32{int32(i)}}},
		}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         m.lastJoinRequest.MemberID,
			MemberAssignment: assigned.AppendTo(nil),
		})
	}
	return all
}

// sendLeaderSyncGroup sends the leader's SyncGroup request, which completes a rebalance.
func (g *classicGroup) sendLeaderSyncGroup(version int16) {
	req := g.syncRequest(version, g.identityOf(g.leader))
	req.GroupAssignment = g.assignments()
	g.s.send(g.s.routeToCoordinator(), req)
}

func sendRandomSyncGroup(s *script, version int16) {
	g := &s.groups.classic
	m := g.ensureMember()
	if chance(s, 40) {
		// Sometimes send a JoinGroup first, which can start a rebalance. Otherwise most SyncGroup
		// requests would find the consumer group stable.
		sendRandomJoinGroup(s, pickVersion(s, kmsg.JoinGroup))
	}

	waitsForLeader := m != g.leader && g.describe().State == stateCompleting
	req := g.syncRequest(version, maybeInvalidateIdentity(s, g.identityOf(m)))
	req.ProtocolType = pickUsualOrUnusual(s, req.ProtocolType, nil, new("other"))
	req.Protocol = pickUsualOrUnusual(s, req.Protocol, nil, new("other"))

	if m == g.leader || chance(s, 10) {
		all := g.assignments()
		req.GroupAssignment = pickUsualOrUnusual(s, all, nil, all[:1], append(all, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         s.name("stranger"),
			MemberAssignment: []byte("x"),
		}))
	}

	pending := s.sendAsync(s.routeToCoordinator(), req)
	if waitsForLeader {
		g.sendLeaderSyncGroup(pickVersion(s, kmsg.SyncGroup))
	}
	pending.wait()
}

func heartbeatRequest(version int16, id memberIdentity) *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{
		Version:    version,
		Group:      id.group,
		Generation: id.generation,
		MemberID:   id.memberID,
		InstanceID: id.instanceID,
	}
}

func sendRandomHeartbeat(s *script, version int16) {
	g := &s.groups.classic
	id := g.identityOf(g.ensureMember())
	if chance(s, 10) {
		s.send(s.routeToCoordinator(), heartbeatRequest(version, pickMemberIdentity(s)))
		return
	}
	s.send(s.routeToCoordinator(), heartbeatRequest(version, maybeInvalidateIdentity(s, id)))
}

func sendRandomLeaveGroup(s *script, version int16) {
	g := &s.groups.classic
	id := maybeInvalidateIdentity(s, g.identityOf(g.ensureMember()))
	req := &kmsg.LeaveGroupRequest{Version: version, Group: id.group, MemberID: id.memberID,
		Members: []kmsg.LeaveGroupRequestMember{{
			MemberID:   id.memberID,
			InstanceID: id.instanceID,
			Reason:     pickUsualOrUnusual(s, nil, new("a reason")),
		}}}

	if chance(s, 30) {
		other := pick(s, g.members...).lastJoinRequest
		req.Members = append(req.Members, pick(s,
			kmsg.LeaveGroupRequestMember{MemberID: other.MemberID, InstanceID: other.InstanceID},
			kmsg.LeaveGroupRequestMember{MemberID: s.name("stranger")}))
	}

	req.Members = pickUsualOrUnusual(s, req.Members, nil)
	s.send(s.routeToCoordinator(), req)
	g.dropDepartedMembers()
}

// dropDepartedMembers removes from g.members the members that the coordinator no longer lists. If a
// rebalance has started, it makes the remaining member rejoin.
func (g *classicGroup) dropDepartedMembers() {
	described := g.describe()
	g.members = slices.DeleteFunc(g.members, func(m *classicMember) bool {
		return !slices.ContainsFunc(described.Members, func(listed kmsg.DescribeGroupsResponseGroupMember) bool {
			return listed.MemberID == m.lastJoinRequest.MemberID
		})
	})
	if len(g.members) > 0 && described.State == statePreparing {
		g.rejoin(g.members[0])
	}
}

// removeMembers makes all members leave the consumer group. The requests are not recorded for the
// comparison.
func (g *classicGroup) removeMembers() {
	for _, m := range g.members {
		// The error code does not matter: a member that is already gone needs no removal.
		_, err := call[kmsg.Response](g.s.client, g.s.primaryBroker, &kmsg.LeaveGroupRequest{
			Group:    g.name(),
			MemberID: m.lastJoinRequest.MemberID,
		})
		g.s.must(err)
	}
}
