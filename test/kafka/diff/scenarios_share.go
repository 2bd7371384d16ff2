package main

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var shareScenarios = []scriptSpec{
	{name: "scenario/share-members", run: shareMembersScenario},
	{name: "scenario/share-delivery-v1", run: func(s *script) { shareDeliveryScenario(s, 1) }},
	{name: "scenario/share-delivery-v2", run: func(s *script) { shareDeliveryScenario(s, 2) }},
	{name: "scenario/share-sessions", run: shareSessionsScenario, hasIndependentRequests: true},
	{name: "scenario/share-offsets", run: shareOffsetsScenario},
	{name: "scenario/share-configs", run: shareConfigsScenario, hasIndependentRequests: true},
}

func setGroupConfigRequest(group, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	req := setConfigRequest(group, name, value)
	req.Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	return req
}

func describeShareGroupRequest(group string) *kmsg.ShareGroupDescribeRequest {
	return &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}, IncludeAuthorizedOperations: true}
}

// describeShareOffsetsRequest asks for partition 0 of the topics, or without topics for all
// offsets. Kafka does not respond in time if a topic exists but lacks a requested partition.
func describeShareOffsetsRequest(version int16, group string, topics ...string) kmsg.Request {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, name := range topics {
		g.Topics = append(g.Topics,
			kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: name, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{
		Version: version,
		Groups:  []kmsg.DescribeShareGroupOffsetsRequestGroup{g},
	}
}

func alterShareOffsetRequest(group, topic string, partition int32, offset int64) kmsg.Request {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}},
	}}}
}

func deleteShareOffsetsRequest(group, topic string) kmsg.Request {
	return &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: group,
		Topics:  []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	}
}

// sendEach sends requests one at a time, with the same note.
func sendEach(s *script, to route, note string, reqs ...kmsg.Request) {
	for _, req := range reqs {
		s.annotateNextRequest(note)
		s.send(to, req)
	}
}

// shareMembersScenario joins and leaves a share group, and tries the requests that it must refuse.
func shareMembersScenario(s *script) {
	t := s.topics.create("a", 2)
	to := s.routeToCoordinator()
	m := newShareMember(s, t, 2)
	stranger := newShareMember(s, t, 2)
	remove := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{m.group}}

	sendEach(s, to, "invalid", m.heartbeatRequest(0), m.heartbeatRequest(-2))
	m.join()
	sendEach(s, to, "member", m.heartbeatRequest(m.memberEpoch), m.heartbeatRequest(m.memberEpoch, t.name),
		describeShareGroupRequest(m.group), alterShareOffsetRequest(m.group, t.name, 0, 0),
		deleteShareOffsetsRequest(m.group, t.name), remove,
		&kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"Share"}},
		&kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"consumer"}})
	inspectGroup(s, m.group)
	sendEach(s, to, "unknown member", stranger.heartbeatRequest(1))
	sendEach(s, route{broker: s.secondaryBroker, role: "non-coordinator"}, "member", m.heartbeatRequest(m.memberEpoch),
		describeShareGroupRequest(m.group), describeShareOffsetsRequest(1, m.group),
		alterShareOffsetRequest(m.group, t.name, 0, 0), deleteShareOffsetsRequest(m.group, t.name), remove)

	m.leave()
	sendEach(s, to, "empty", describeShareGroupRequest(m.group))
	sendEach(s, to, "name of a share group", consumerGroupRequests(m.group, t)...)
	sendEach(s, to, "deletion", remove, describeShareGroupRequest(m.group), remove)

	stranger.group = s.groups.name(memberlessGroupLabel)
	sendEach(s, to, "name of a consumer group", consumerGroupRequests(stranger.group, t)[0],
		stranger.heartbeatRequest(0, t.name), describeShareGroupRequest(stranger.group),
		deleteShareOffsetsRequest(stranger.group, t.name), alterShareOffsetRequest(stranger.group, t.name, 0, 0))
}

// consumerGroupRequests returns requests that create a consumer group. The first one adds no
// member.
func consumerGroupRequests(group string, t *topic) []kmsg.Request {
	offsets := []kmsg.OffsetCommitRequestTopic{{
		Topic:      t.name,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}},
	}}
	return []kmsg.Request{
		&kmsg.OffsetCommitRequest{Version: 9, Group: group, Generation: -1, Topics: offsets},
		&kmsg.JoinGroupRequest{
			Version:              9,
			Group:                group,
			SessionTimeoutMillis: 30_000,
			ProtocolType:         "consumer",
			Protocols:            []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		},
		&kmsg.ConsumerGroupHeartbeatRequest{
			Version:                1,
			Group:                  group,
			MemberID:               "consumer",
			RebalanceTimeoutMillis: 30_000,
			SubscribedTopicNames:   []string{t.name},
			Topics:                 []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		},
	}
}

// joinAtEarliest returns a member of a new share group, whose topic has one batch of three records.
func joinAtEarliest(s *script, version int16) *shareMember {
	m := newShareMember(s, s.topics.create("a", 1), version)
	produce(s, m.topic, 0, newBatch(1, 2, 3))
	s.send(s.routeToCoordinator(), setGroupConfigRequest(m.group, "share.auto.offset.reset", "earliest"))
	m.join()
	return m
}

// shareDeliveryScenario passes records between two share sessions with each type of
// acknowledgement.
func shareDeliveryScenario(s *script, version int16) {
	m := joinAtEarliest(s, version)
	other := newShareMember(s, m.topic, version)

	m.send("first attempt", m.fetchRequest(shareFetchWaitMillis))
	other.send("all locked", other.fetchRequest(0))
	other.send("another member's lock", other.acknowledgeRequest(acks(0, 2, ackAccept)))
	m.send("release", m.acknowledgeRequest(acks(0, 2, ackRelease)))
	other.send("second attempt", other.fetchRequest(shareFetchWaitMillis))

	renewal := other.acknowledgeRequest(acks(0, 2, ackRenew))
	renewal.IsRenewAck = true
	other.send("renewal", renewal)

	other.sessionEpoch = finalEpoch
	other.send("close", other.acknowledgeRequest(acks(0, 2, ackRelease, ackAccept, ackReject)))
	m.send("part of a batch", m.fetchRequest(shareFetchWaitMillis))
	m.send("already accepted", m.acknowledgeRequest(acks(1, 1, ackAccept)))
	sendEach(s, s.routeToCoordinator(), "one is locked", describeShareOffsetsRequest(1, m.group))
	m.send("accept", m.fetchRequest(0, acks(0, 0, ackAccept)))

	produce(s, m.topic, 0, newBatch(4, 5))
	limited := m.fetchRequest(shareFetchWaitMillis)
	limited.MaxRecords = 1
	m.send("part of a batch", limited)
	m.leave()
}

// shareSessionsScenario sends invalid acknowledgements, partitions and session epochs.
func shareSessionsScenario(s *script) {
	m := joinAtEarliest(s, 2)
	accept := acks(0, 2, ackAccept)
	sendEach(s, m.leader, "acknowledgement at epoch 0", m.acknowledgeRequest(accept), m.fetchRequest(0, accept))

	m.send("first attempt", m.fetchRequest(shareFetchWaitMillis))
	m.send("reversed range", m.acknowledgeRequest(acks(2, 0, ackAccept)))
	m.send("overlap", m.acknowledgeRequest(acks(0, 1, ackAccept), acks(0, 2, ackAccept)))
	m.send("no type", m.acknowledgeRequest(acks(0, 2)))
	m.send("too few types", m.acknowledgeRequest(acks(0, 2, ackAccept, ackAccept)))
	m.send("unknown type", m.fetchRequest(0, acks(0, 2, 9)))
	m.send("never delivered", m.acknowledgeRequest(acks(50, 60, ackAccept)))

	m.sessionEpoch += 5
	sendEach(s, m.leader, "wrong epoch", m.fetchRequest(0), m.acknowledgeRequest(accept))

	other := newShareMember(s, m.topic, 2)
	for _, other.sessionEpoch = range []int32{1, finalEpoch} {
		sendEach(s, other.leader, "no session", other.fetchRequest(0), other.acknowledgeRequest(accept))
	}

	other.sessionEpoch = 0
	sendEach(s, route{broker: s.secondaryBroker, role: "follower"}, "new session", other.fetchRequest(0))

	req := other.fetchRequest(0)
	req.Topics[0].Partitions[0].Partition = 9
	sendEach(s, other.leader, "unknown partition", req)

	req.Topics[0].TopicID = [16]byte{1}
	sendEach(s, other.leader, "unknown topic", req)
	m.leave()
}

// shareOffsetsScenario sets, describes and deletes the offsets of a share group without members.
func shareOffsetsScenario(s *script) {
	t := s.topics.create("a", 1)
	produce(s, t, 0, newBatch(1, 2, 3))

	to := s.routeToCoordinator()
	group := s.groups.name(shareGroupLabel)
	missing := s.name("missing")
	describe := func(note string) {
		sendEach(s, to, note, describeShareOffsetsRequest(0, group), describeShareOffsetsRequest(1, group),
			describeShareOffsetsRequest(1, group, t.name, missing))
	}

	sendEach(s, to, "empty ID", describeShareGroupRequest(""), alterShareOffsetRequest("", t.name, 0, 0),
		deleteShareOffsetsRequest("", t.name))
	sendEach(s, to, "unknown group", deleteShareOffsetsRequest(group, t.name))
	describe("unknown group")

	sendEach(s, to, "reset", alterShareOffsetRequest(group, t.name, 0, 1), alterShareOffsetRequest(group, t.name, 9, 1),
		alterShareOffsetRequest(group, missing, 0, 1), describeShareGroupRequest(group))
	describe("reset")
	sendEach(s, to, "beyond the log", alterShareOffsetRequest(group, t.name, 0, 50),
		describeShareOffsetsRequest(0, group))

	sendEach(s, to, "deletion", deleteShareOffsetsRequest(group, missing), deleteShareOffsetsRequest(group, t.name),
		deleteShareOffsetsRequest(group, t.name))
	describe("deletion")
}

// shareConfigsScenario validates, sets and describes group configs.
func shareConfigsScenario(s *script) {
	to := s.routeToCoordinator()
	group := s.groups.name(shareGroupLabel)
	for _, setting := range [][]string{
		{"share.auto.offset.reset", "earliest", "by_duration:PT1H", "none"},
		{"share.delivery.count.limit", "2", "1", "0", "many"},
		{"share.isolation.level", "read_committed", "serializable"},
		{"share.record.lock.duration.ms", "15000", "1000", "-1"},
		{"share.retry.backoff.ms", "1000"},
		{"no.such.setting", "1"},
	} {
		for _, value := range setting[1:] {
			req := setGroupConfigRequest(group, setting[0], value)
			req.ValidateOnly = true
			s.send(to, req)
		}
	}

	describe := describeConfigsRequest(4, group)
	describe.Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	describe.IncludeSynonyms = true
	sendEach(s, to, "only configured", setGroupConfigRequest(group, "share.delivery.count.limit", "3"), describe,
		&kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}},
		&kmsg.ListGroupsRequest{Version: 5})
}
