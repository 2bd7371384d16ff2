package main

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var groupScenarios = []scriptSpec{
	{name: "scenario/classic-group", run: classicGroupScenario},
	{name: "scenario/static-members", run: staticMembersScenario},
	{name: "scenario/consumer-group", run: consumerGroupScenario},
	{name: "scenario/pattern-subscription", run: patternSubscriptionScenario},
	{name: "scenario/protocol-upgrade", run: protocolUpgradeScenario},
	{name: "scenario/own-assignor", run: ownAssignorScenario},
	{name: "scenario/concurrent-commits", run: concurrentCommitsScenario},
}

// inspectGroup sends every request that reads the state of a consumer group.
func inspectGroup(s *script, name string) {
	s.send(s.routeToCoordinator(), &kmsg.DescribeGroupsRequest{
		Version: latestVersion(s, kmsg.DescribeGroups),
		Groups:  []string{name},
	})
	s.send(s.routeToCoordinator(), &kmsg.ConsumerGroupDescribeRequest{
		Version: latestVersion(s, kmsg.ConsumerGroupDescribe),
		Groups:  []string{name},
	})
	s.send(s.routeToCoordinator(), &kmsg.ListGroupsRequest{Version: latestVersion(s, kmsg.ListGroups)})
	s.send(s.routeToCoordinator(), fetchOffsetsRequest(latestVersion(s, kmsg.OffsetFetch), name))
}

// tryDeleteOffsetAndGroup tries to delete an offset of a consumer group, and then the group.
func tryDeleteOffsetAndGroup(s *script, name string, t *topic) {
	s.send(s.routeToCoordinator(), &kmsg.OffsetDeleteRequest{
		Group: name,
		Topics: []kmsg.OffsetDeleteRequestTopic{{
			Topic:      t.name,
			Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}},
		}},
	})

	s.send(s.routeToCoordinator(), &kmsg.DeleteGroupsRequest{
		Version: latestVersion(s, kmsg.DeleteGroups),
		Groups:  []string{name},
	})
}

func (g *classicGroup) leave(m *classicMember) {
	g.s.send(g.s.routeToCoordinator(), &kmsg.LeaveGroupRequest{
		Version: latestVersion(g.s, kmsg.LeaveGroup),
		Group:   g.name(),
		Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.lastJoinRequest.MemberID}},
	})
	g.dropDepartedMembers()
}

// classicGroupScenario takes a consumer group through all its states.
func classicGroupScenario(s *script) {
	t := s.topics.create("a", 2)
	g := &s.groups.classic
	useIdentity := func(note string, id memberIdentity) {
		s.annotateNextRequest(note)
		s.send(s.routeToCoordinator(), heartbeatRequest(latestVersion(s, kmsg.Heartbeat), id))
		s.annotateNextRequest(note)
		s.send(s.routeToCoordinator(),
			commitRequest(latestVersion(s, kmsg.OffsetCommit), id, t, int64(len(s.transcript.Exchanges)), 0, 1))
		inspectGroup(s, id.group)
	}

	first := g.ensureMember()
	second := new(classicMember)
	useIdentity("before SyncGroup", g.identityOf(first))
	g.sendLeaderSyncGroup(latestVersion(s, kmsg.SyncGroup))

	old := g.identityOf(first)
	useIdentity("current generation", old)
	g.join(second, g.firstJoinRequest(latestVersion(s, kmsg.JoinGroup)))
	g.sendLeaderSyncGroup(latestVersion(s, kmsg.SyncGroup))
	s.send(s.routeToCoordinator(), g.syncRequest(latestVersion(s, kmsg.SyncGroup), g.identityOf(second)))
	useIdentity("previous generation", old)
	tryDeleteOffsetAndGroup(s, g.name(), t)
	g.leave(first)
	useIdentity("member that has left", g.identityOf(first))
	g.leave(second)
	inspectGroup(s, g.name())
	tryDeleteOffsetAndGroup(s, g.name(), t)
	inspectGroup(s, g.name())
}

// staticMembersScenario restarts both static members (the group leader and one other member) of a
// stable consumer group.
func staticMembersScenario(s *script) {
	t := s.topics.create("a", 2)
	g := &s.groups.classic
	for _, instance := range []string{"leader", "follower"} {
		req := g.firstJoinRequest(latestVersion(s, kmsg.JoinGroup))
		req.InstanceID = &instance
		g.join(new(classicMember), req)
	}

	if len(g.members) != groupMembersMax {
		s.must(errors.New("the static members could not join"))
	}

	g.sendLeaderSyncGroup(latestVersion(s, kmsg.SyncGroup))
	for _, version := range []int16{staticMembershipVersionMin, latestVersion(s, kmsg.JoinGroup)} {
		for _, m := range g.members {
			replaced := g.identityOf(m)
			req := m.lastJoinRequest
			req.Version = version
			req.MemberID = ""
			s.annotateNextRequest("restart of a static member")
			g.join(m, req)
			s.send(s.routeToCoordinator(), g.syncRequest(latestVersion(s, kmsg.SyncGroup), g.identityOf(m)))
			s.send(s.routeToCoordinator(), heartbeatRequest(latestVersion(s, kmsg.Heartbeat), replaced))
			s.send(s.routeToCoordinator(), commitRequest(latestVersion(s, kmsg.OffsetCommit), replaced, t, 1, 0))
		}
	}

	inspectGroup(s, g.name())
	s.send(s.routeToCoordinator(), &kmsg.LeaveGroupRequest{
		Version: latestVersion(s, kmsg.LeaveGroup),
		Group:   g.name(),
		Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("follower")}},
	})
	g.dropDepartedMembers()
}

// consumerGroupScenario adds a second member to a KIP-848 consumer group, and compares each step in
// which the first member hands partitions over to it.
func consumerGroupScenario(s *script) {
	t := s.topics.create("a", 4)
	g := &s.groups.consumer
	version := latestVersion(s, kmsg.ConsumerGroupHeartbeat)
	name := s.groups.name(kip848GroupLabel)
	commit := func(note string, m *consumerMember, epoch int32) {
		s.annotateNextRequest(note)
		s.send(s.routeToCoordinator(), commitRequest(latestVersion(s, kmsg.OffsetCommit),
			memberIdentity{name, m.id, nil, epoch}, t, 1, 0, 1, 2, 3))
	}

	first := g.ensureMember()
	g.acknowledgeAssignment(version, first)
	commit("own partitions", first, first.epoch)
	second := g.newMember()
	firstEpoch := first.epoch
	g.heartbeat(second, g.joinRequest(version, second))
	inspectGroup(s, name)

	for _, m := range []*consumerMember{first, second, first, second, second} {
		g.acknowledgeAssignment(version, m)
		s.send(s.routeToCoordinator(), &kmsg.ConsumerGroupDescribeRequest{
			Version: latestVersion(s, kmsg.ConsumerGroupDescribe),
			Groups:  []string{name},
		})
	}

	tryDeleteOffsetAndGroup(s, name, t)
	s.send(s.routeToCoordinator(), heartbeatRequest(latestVersion(s, kmsg.Heartbeat), memberIdentity{
		name, first.id, nil, first.epoch,
	}))
	commit("future epoch", first, first.epoch+100)

	// Simulate a lost response: the first member sends a heartbeat with its previous epoch.
	retry := g.heartbeatRequest(version, first)
	retry.MemberEpoch = firstEpoch
	retry.Topics = first.assigned
	s.annotateNextRequest("previous epoch")
	g.heartbeat(first, retry)

	for _, m := range []*consumerMember{second, first} {
		req := g.heartbeatRequest(version, m)
		req.MemberEpoch = leaveEpoch
		g.heartbeat(m, req)
		inspectGroup(s, name)
	}

	tryDeleteOffsetAndGroup(s, name, t)
}

// patternSubscriptionScenario subscribes with a regular expression.
func patternSubscriptionScenario(s *script) {
	s.topics.create("match1", 1)
	s.topics.create("match2", 2)
	s.topics.create("match2x", 1)
	g := &s.groups.consumer
	m := g.newMember()
	req := g.joinRequest(1, m)
	req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, new(s.name("match[0-9]"))

	// Kafka resolves the regular expression in the background, so the first heartbeats depend on
	// timing and are not compared.
	s.await("the member has an assignment", func() error {
		resp, err := call[*kmsg.ConsumerGroupHeartbeatResponse](s.client, s.primaryBroker, req)
		s.must(err)
		s.must(firstError(resp))
		g.applyHeartbeatResponse(m, req, resp)
		req = g.heartbeatRequest(1, m)
		if len(m.assigned) == 0 {
			return errors.New("the assignment is empty")
		}
		return nil
	})

	g.acknowledgeAssignment(1, m)
	inspectGroup(s, s.groups.name(kip848GroupLabel))
}

// protocolUpgradeScenario makes a member that uses the new protocol (KIP-848) join a consumer group
// that uses the classic protocol.
func protocolUpgradeScenario(s *script) {
	s.topics.create("a", 2)
	classic := &s.groups.classic
	consumer := &s.groups.consumer
	old := classic.ensureMember()
	classic.sendLeaderSyncGroup(latestVersion(s, kmsg.SyncGroup))
	s.groups.nameByLabel[kip848GroupLabel] = classic.name()

	upgraded := consumer.ensureMember()
	inspectGroup(s, classic.name())
	s.send(s.routeToCoordinator(), heartbeatRequest(latestVersion(s, kmsg.Heartbeat), classic.identityOf(old)))
	s.send(s.routeToCoordinator(), &kmsg.LeaveGroupRequest{
		Version: latestVersion(s, kmsg.LeaveGroup),
		Group:   classic.name(),
		Members: []kmsg.LeaveGroupRequestMember{{MemberID: old.lastJoinRequest.MemberID}},
	})

	consumer.acknowledgeAssignment(latestVersion(s, kmsg.ConsumerGroupHeartbeat), upgraded)
	inspectGroup(s, classic.name())
}

// concurrentCommitsScenario sends concurrent offset commits that create a consumer group, and then
// concurrent requests to delete it.
func concurrentCommitsScenario(s *script) {
	t := s.topics.create("a", 4)
	id := memberIdentity{group: s.groups.name(memberlessGroupLabel), generation: -1}
	var commits []kmsg.Request
	for number := range int32(len(t.partitions)) {
		commits = append(commits, commitRequest(latestVersion(s, kmsg.OffsetCommit), id, t, int64(number), number))
	}

	s.sendConcurrently([]route{s.routeToCoordinator()}, commits...)
	inspectGroup(s, id.group)
	s.sendConcurrently([]route{s.routeToCoordinator()},
		slices.Repeat([]kmsg.Request{&kmsg.DeleteGroupsRequest{Groups: []string{id.group}}}, 4)...)
	inspectGroup(s, id.group)
}

// ownAssignorScenario sends a KIP-848 consumer to a classic group whose assignment has user data.
func ownAssignorScenario(s *script) {
	t := s.topics.create("a", 2)
	classic := &s.groups.classic
	consumer := &s.groups.consumer
	m := classic.ensureMember()

	assigned := kmsg.ConsumerMemberAssignment{
		Topics:   []kmsg.ConsumerMemberAssignmentTopic{{Topic: t.name, Partitions: []int32{0, 1}}},
		UserData: []byte("tasks"),
	}
	req := classic.syncRequest(latestVersion(s, kmsg.SyncGroup), classic.identityOf(m))
	req.GroupAssignment = classic.assignments()
	req.GroupAssignment[0].MemberAssignment = assigned.AppendTo(nil)
	s.send(s.routeToCoordinator(), req)

	s.groups.nameByLabel[kip848GroupLabel] = classic.name()
	stray := consumer.joinRequest(latestVersion(s, kmsg.ConsumerGroupHeartbeat), consumer.newMember())
	s.send(s.routeToCoordinator(), stray)
	s.send(s.routeToCoordinator(), heartbeatRequest(latestVersion(s, kmsg.Heartbeat), classic.identityOf(m)))
}
