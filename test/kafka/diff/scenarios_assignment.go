package main

import "github.com/twmb/franz-go/pkg/kmsg"

// replicaAssignmentScenario sends invalid replica assignments, and then creates and extends a topic
// with valid ones.
func replicaAssignmentScenario(s *script) {
	name := s.name("a")
	create := func(numbers []int32, replicas ...[]int32) {
		req := createTopicRequest(s, name, -1)
		t := &req.Topics[0]
		t.ReplicationFactor = -1
		for i, n := range numbers {
			a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: n, Replicas: replicas[i]}
			t.ReplicaAssignment = append(t.ReplicaAssignment, a)
		}
		s.send(s.routeToAnyBroker(), req)
	}

	extend := func(count int32, replicas []int32) {
		req := createPartitionsRequest(s, name, count)
		req.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}
		s.send(s.routeToAnyBroker(), req)
	}

	invalid := [][]int32{{}, {1}, {1, 1}, {1, -1}, {1, unknownBroker}, {1, 2, 3}}

	for _, replicas := range invalid {
		create([]int32{0, 1}, []int32{1, 2}, replicas)
	}

	for _, numbers := range [][]int32{{0, 0}, {0, 2}, {-1, 0}, {1, 0}} { // only the last is valid
		create(numbers, []int32{3, 1}, []int32{2, 3})
	}

	s.awaitMetadata()

	for _, replicas := range invalid {
		extend(3, replicas)
	}

	for _, count := range []int32{2, 4, 3} { // only the last is valid
		extend(count, []int32{3, 2})
	}

	s.awaitMetadata()

	for _, p := range s.topics.awaitAndRecordLeaders(name, "has its preferred leader", hasPreferredLeader).partitions {
		p.LeaderPlaced = true
		p.ReplicasPlaced = true
	}
	s.send(s.routeToAnyBroker(), metadataRequest(latestVersion(s, kmsg.Metadata), name))
}
