package main

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	quorumTopic        = "__cluster_metadata"
	endpointTypeBroker = 1
)

func sendRandomAPIVersions(s *script, version int16) {
	to := s.withNewConn(s.routeToAnyBroker(), s.cluster.addrs)
	req := &kmsg.ApiVersionsRequest{
		Version:               version,
		ClientSoftwareName:    pickUsualOrUnusual(s, "kafkadiff", "", "bad name"),
		ClientSoftwareVersion: pickUsualOrUnusual(s, "1.0", "", "-1"),
		NodeID:                -1,
	}

	if chance(s, 50) {
		req.ClusterID = pickUsualOrUnusual(s, &s.cluster.id, nil, new("another cluster"))
		req.NodeID = pickUsualOrUnusual(s, to.broker, -1, nextBroker(to.broker))
	}
	s.send(to, req)
}

func sendRandomDescribeCluster(s *script, version int16) {
	s.send(s.routeToAnyBroker(), &kmsg.DescribeClusterRequest{
		Version:                            version,
		IncludeClusterAuthorizedOperations: chance(s, 50),
		EndpointType:                       pickUsualOrUnusual[int8](s, endpointTypeBroker, 0, 2, 3),
		IncludeFencedBrokers:               chance(s, 50),
	})
}

func describeQuorumRequest(version int16, topic string, partitions ...int32) *kmsg.DescribeQuorumRequest {
	t := kmsg.DescribeQuorumRequestTopic{Topic: topic}
	for _, number := range partitions {
		t.Partitions = append(t.Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: number})
	}
	return &kmsg.DescribeQuorumRequest{Version: version, Topics: []kmsg.DescribeQuorumRequestTopic{t}}
}

func sendRandomDescribeQuorum(s *script, version int16) {
	req := describeQuorumRequest(version, pickUsualOrUnusual(s, quorumTopic, s.name("missing")),
		pickUsualOrUnusual(s, []int32{0}, []int32{1}, []int32{0, 0}, nil)...)
	req.Topics = pickUsualOrUnusual(s, req.Topics, nil, slices.Repeat(req.Topics, 2))
	s.send(s.routeToAnyBroker(), req)
}

func sendRandomDescribeLogDirs(s *script, version int16) {
	ensureRecords(s)
	req := &kmsg.DescribeLogDirsRequest{Version: version}
	if !chance(s, 20) { // A null list selects all topics.
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
		for _, targets := range pickPartitions(s, false) {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{
				Topic:      targets[0].name,
				Partitions: partitionNumbers(targets),
			})
		}
	}
	s.send(s.routeToAnyBroker(), req)
}

func sendRandomElectLeaders(s *script, version int16) {
	ensureDataTopics(s)
	// Never send a null topic list. It would select all partitions, including those of other test
	// scripts.
	req := &kmsg.ElectLeadersRequest{
		Version:       version,
		ElectionType:  pickUsualOrUnusual[int8](s, 0, 1),
		TimeoutMillis: adminTimeoutMillis,
		Topics:        []kmsg.ElectLeadersRequestTopic{},
	}

	for _, targets := range pickPartitions(s, false) {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{
			Topic:      targets[0].name,
			Partitions: partitionNumbers(targets),
		})
	}

	s.send(s.routeToAnyBroker(), req)
}

// reassignment returns an item for AlterPartitionAssignments. Nil replicas cancel a reassignment.
func reassignment(topic string, number int32, replicas []int32) kmsg.AlterPartitionAssignmentsRequestTopic {
	return kmsg.AlterPartitionAssignmentsRequestTopic{
		Topic:      topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: number, Replicas: replicas}},
	}
}

// sendRandomAlterReassignments sends a random AlterPartitionReassignments request that may reorder
// a partition's followers, but never moves its leader. The hand-written scenarios test leader
// moves.
func sendRandomAlterReassignments(s *script, version int16) {
	ensureDataTopics(s)
	req := &kmsg.AlterPartitionAssignmentsRequest{
		Version:                      version,
		TimeoutMillis:                adminTimeoutMillis,
		AllowReplicationFactorChange: version == 0 || !chance(s, 50),
	}

	byTopic := pickPartitions(s, false)
	for _, targets := range byTopic {
		topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: targets[0].name}
		for _, t := range targets {
			replicas := pickUsualOrUnusual(s, pickReplicas(s), nil)
			if t.isLedBy(s.secondaryBroker) {
				replicas = replicasLedBy(s.secondaryBroker)
			} else if !req.AllowReplicationFactorChange && chance(s, 30) {
				replicas = []int32{s.primaryBroker, s.secondaryBroker}
			}

			topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{
				Partition: t.number,
				Replicas:  replicas,
			})
		}
		req.Topics = append(req.Topics, topic)
	}

	s.send(s.routeToAnyBroker(), req)
	for _, targets := range byTopic {
		if t := targets[0].topic; t != nil {
			s.topics.awaitReassignments(t.name, partitionNumbers(targets)...)
			s.awaitMetadata()
			s.send(s.routeToAnyBroker(), metadataRequest(latestVersion(s, kmsg.Metadata), t.name))
		}
	}
}

func listReassignmentsRequest(topic string, partitions ...int32) *kmsg.ListPartitionReassignmentsRequest {
	return &kmsg.ListPartitionReassignmentsRequest{
		TimeoutMillis: adminTimeoutMillis,
		Topics:        []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: partitions}},
	}
}

func sendRandomListReassignments(s *script, version int16) {
	ensureDataTopics(s)
	req := &kmsg.ListPartitionReassignmentsRequest{Version: version, TimeoutMillis: adminTimeoutMillis}
	if !chance(s, 20) { // A null list selects all topics.
		for _, targets := range pickPartitions(s, false) {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{
				Topic:      targets[0].name,
				Partitions: partitionNumbers(targets),
			})
		}
	}
	s.send(s.routeToAnyBroker(), req)
}
