package main

import "github.com/twmb/franz-go/pkg/kmsg"

// unknownLogDirScenario moves replicas to a log directory that the broker does not have.
func unknownLogDirScenario(s *script) {
	t := s.topics.create("a", 1)
	dirs := []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir:    "/missing",
		Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: t.name, Partitions: []int32{0, 1}}},
	}}

	offered := s.offeredVersions[kmsg.AlterReplicaLogDirs]
	for version := offered.Min; version <= offered.Max; version++ {
		s.send(s.routeToAnyBroker(), &kmsg.AlterReplicaLogDirsRequest{Version: version, Dirs: dirs})
	}
}

// delegationTokensScenario sends every version of the delegation token requests.
func delegationTokensScenario(s *script) {
	for key := kmsg.CreateDelegationToken; key <= kmsg.DescribeDelegationToken; key++ {
		offered := s.offeredVersions[key]
		for version := offered.Min; version <= offered.Max; version++ {
			req := key.Request()
			req.SetVersion(version)
			s.send(s.routeToAnyBroker(), req)
		}
	}
}
