package main

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	coordinatorTypeGroup       = 0
	coordinatorTypeTransaction = 1
	coordinatorTypeShare       = 2

	offsetsByTopicIDVersionMin = 10
	offsetMetadataBytesMax     = 4096
)

func sendRandomFindCoordinator(s *script, version int16) {
	keys := randomNames(s, s.groups.pickName)
	// The request usually asks for a consumer group's coordinator, which is the only choice in
	// version 0. The two other types are invalid on purpose: 3 is undefined, and share groups
	// (KIP-932) need keys in another format.
	s.send(s.routeToAnyBroker(), &kmsg.FindCoordinatorRequest{
		Version:         version,
		CoordinatorKey:  s.groups.pickName(),
		CoordinatorKeys: keys,
		CoordinatorType: pickUsualOrUnusual[int8](s, coordinatorTypeGroup, coordinatorTypeShare, 3),
	})
}

// memberIdentity holds the fields by which a request identifies a member of a consumer group.
type memberIdentity struct {
	group      string
	memberID   string
	instanceID *string
	generation int32 // the generation ID, or the member epoch in the KIP-848 protocol
}

// pickMemberIdentity returns the identity of a member of one of the script's consumer groups, or of
// a consumer that commits offsets without being a member. It sometimes makes the identity wrong.
func pickMemberIdentity(s *script) memberIdentity {
	var members []memberIdentity
	for _, m := range s.groups.classic.members {
		members = append(members, s.groups.classic.identityOf(m))
	}

	for _, m := range s.groups.consumer.members {
		members = append(members, memberIdentity{s.groups.name(kip848GroupLabel), m.id, m.instanceID, m.epoch})
	}

	if len(members) > 0 && chance(s, 70) {
		return maybeInvalidateIdentity(s, pick(s, members...))
	}

	id := memberIdentity{
		group: s.groups.name(pickUsualOrUnusual(s, memberlessGroupLabel, classicGroupLabel, kip848GroupLabel,
			secondaryBrokerGroupLabel)),
		generation: -1,
	}

	if chance(s, 5) {
		id.memberID = pick(s, "", s.name("stranger"))
		id.generation = pick[int32](s, -1, 0, 1)
	}
	return id
}

// maybeInvalidateIdentity returns a member's identity, sometimes with one wrong field.
func maybeInvalidateIdentity(s *script, id memberIdentity) memberIdentity {
	if !chance(s, 30) {
		return id
	}

	change := pick(s, "future generation", "generation 0", "generation -1", "unknown member", "empty member ID",
		"unknown instance", "unknown group", "non-coordinator")
	s.annotateNextRequest(change)
	switch change {
	case "future generation":
		id.generation += 100
	case "generation 0":
		id.generation = 0
	case "generation -1":
		id.generation = -1
	case "unknown member":
		id.memberID = s.name("stranger")
	case "empty member ID":
		id.memberID = ""
	case "unknown instance":
		id.instanceID = new("stranger")
	case "unknown group":
		id.group = s.groups.name(missingGroupLabel)
	case "non-coordinator":
		id.group = s.groups.name(secondaryBrokerGroupLabel)
	}

	return id
}

func commitRequest(
	version int16, id memberIdentity, t *topic, offset int64, numbers ...int32,
) *kmsg.OffsetCommitRequest {
	req := &kmsg.OffsetCommitRequest{
		Version:             version,
		Group:               id.group,
		Generation:          id.generation,
		MemberID:            id.memberID,
		InstanceID:          id.instanceID,
		RetentionTimeMillis: -1,
	}

	if t != nil {
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id}}
		for _, number := range numbers {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition:   number,
				Offset:      offset,
				LeaderEpoch: -1,
			})
		}
	}

	return req
}

func sendRandomOffsetCommit(s *script, version int16) {
	ensureDataTopics(s)
	id := pickMemberIdentity(s)
	if id.group == s.groups.name(missingGroupLabel) && id.generation < 0 {
		id.generation = 1 // A commit without a generation would create the consumer group.
	}

	req := commitRequest(version, id, nil, 0)
	req.RetentionTimeMillis = pickUsualOrUnusual[int64](s, -1, 86400000)
	for _, targets := range pickPartitions(s, version >= offsetsByTopicIDVersionMin) {
		topic := kmsg.OffsetCommitRequestTopic{Topic: targets[0].name, TopicID: targets[0].id}
		for _, t := range targets {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition:   t.number,
				Offset:      pickUsualOrUnusual(s, s.rand.Int64N(100), 0, -1, -2, math.MaxInt64),
				LeaderEpoch: pickUsualOrUnusual(s, pick[int32](s, -1, 5), 0, -2, math.MaxInt32),
				Metadata: pickUsualOrUnusual(s, pick(s, nil, new(""), new("metadata")),
					new(strings.Repeat("m", offsetMetadataBytesMax)),
					new(strings.Repeat("m", offsetMetadataBytesMax+1))),
			})
		}
		req.Topics = append(req.Topics, topic)
	}

	s.send(s.routeToCoordinator(), req)
	if chance(s, 50) {
		s.send(s.routeToCoordinator(), fetchOffsetsRequest(latestVersion(s, kmsg.OffsetFetch), id.group))
	}
}

// ensureCommittedOffsets commits offsets for the consumer group with memberlessGroupLabel, which
// never has members. It does nothing if the script has already used that consumer group.
func ensureCommittedOffsets(s *script) {
	ensureDataTopics(s)
	if _, used := s.groups.nameByLabel[memberlessGroupLabel]; !used {
		id := memberIdentity{group: s.groups.name(memberlessGroupLabel), generation: -1}
		s.send(s.routeToCoordinator(),
			commitRequest(latestVersion(s, kmsg.OffsetCommit), id, s.topics.liveByName[s.name("a")], 7, 0, 1))
	}
}

// fetchOffsetsRequest returns a request for all committed offsets of a consumer group.
func fetchOffsetsRequest(version int16, group string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{
		Version: version,
		Group:   group,
		Groups:  []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}},
	}
}

func sendRandomOffsetFetch(s *script, version int16) {
	ensureCommittedOffsets(s)
	pickGroup := func() kmsg.OffsetFetchRequestGroup {
		id := pickMemberIdentity(s)
		group := kmsg.OffsetFetchRequestGroup{
			Group:       pickUsualOrUnusual(s, id.group, s.groups.name(missingGroupLabel)),
			MemberEpoch: -1,
		}
		if chance(s, 50) {
			group.MemberID = &id.memberID
			group.MemberEpoch = id.generation
		}

		if version < 2 || !chance(s, 40) { // From version 2, a null list selects all topics.
			group.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
			for _, targets := range pickPartitions(s, version >= offsetsByTopicIDVersionMin) {
				group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{
					Topic:      targets[0].name,
					TopicID:    targets[0].id,
					Partitions: partitionNumbers(targets),
				})
			}
		}

		return group
	}

	req := &kmsg.OffsetFetchRequest{Version: version, RequireStable: chance(s, 50)}
	if version >= 8 {
		req.Groups = randomDistinctList(s, pickGroup, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group })
	} else {
		group := pickGroup()
		req.Group = group.Group
		if group.Topics != nil {
			req.Topics = []kmsg.OffsetFetchRequestTopic{}
		}
		for _, t := range group.Topics {
			req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
	}

	s.send(s.routeToCoordinator(), req)
}

func sendRandomOffsetDelete(s *script, version int16) {
	ensureCommittedOffsets(s)
	req := &kmsg.OffsetDeleteRequest{
		Version: version,
		Group:   pick(s, s.groups.name(memberlessGroupLabel), s.groups.pickName()),
	}

	for _, targets := range pickPartitions(s, false) {
		topic := kmsg.OffsetDeleteRequestTopic{Topic: targets[0].name}
		for _, t := range targets {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: t.number})
		}
		req.Topics = append(req.Topics, topic)
	}

	s.send(s.routeToCoordinator(), req)
	s.send(s.routeToCoordinator(), fetchOffsetsRequest(latestVersion(s, kmsg.OffsetFetch), req.Group))
}

// ensureGroups creates a classic consumer group, a KIP-848 consumer group, and one that has only
// committed offsets. It does nothing if the script has already used any consumer group.
func ensureGroups(s *script) {
	if len(s.groups.nameByLabel) == 0 {
		ensureCommittedOffsets(s)
		s.groups.classic.ensureMember()
		s.groups.consumer.ensureMember()
	}
}

func sendRandomDescribeGroups(s *script, version int16) {
	ensureGroups(s)
	s.send(s.routeToCoordinator(), &kmsg.DescribeGroupsRequest{
		Version:                     version,
		Groups:                      randomNames(s, s.groups.pickName),
		IncludeAuthorizedOperations: chance(s, 50),
	})
}

func sendRandomListGroups(s *script, version int16) {
	ensureGroups(s)
	req := &kmsg.ListGroupsRequest{Version: version}
	if chance(s, 40) {
		req.StatesFilter = randomList(s, func() string {
			return pick(s, "Empty", "Stable", "stable", " STABLE ",
				"CompletingRebalance", "Reconciling", "Dead", "nonsense")
		})
	}

	if chance(s, 40) {
		req.TypesFilter = randomList(s, func() string {
			return pick(s, "classic", "consumer", "Consumer", "share", "nonsense")
		})
	}

	s.send(pickUsualOrUnusual(s, s.routeToCoordinator(), route{broker: s.secondaryBroker, role: "non-coordinator"}),
		req)
}

func sendRandomDeleteGroups(s *script, version int16) {
	ensureGroups(s)
	s.send(s.routeToCoordinator(), &kmsg.DeleteGroupsRequest{
		Version: version,
		Groups:  randomNames(s, s.groups.pickName),
	})

	simple := memberIdentity{group: s.groups.name(memberlessGroupLabel), generation: -1}
	s.send(s.routeToCoordinator(), fetchOffsetsRequest(latestVersion(s, kmsg.OffsetFetch), simple.group))
	if a := s.topics.liveByName[s.name("a")]; a != nil && pick(s, true, false) {
		s.send(s.routeToCoordinator(), commitRequest(latestVersion(s, kmsg.OffsetCommit), simple, a, 3, 3))
	}
}
