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

// clusterDefaultsScenario sets and deletes a cluster-wide default, and describes its effect on the
// brokers and on a topic.
func clusterDefaultsScenario(s *script) {
	const name = "message.max.bytes"
	to := route{broker: 1, role: "any broker"}
	topic := ensureSettingsTestTopic(s)

	describe := describeConfigsRequest(latestVersion(s, kmsg.DescribeConfigs), topic, "max.message.bytes")
	describe.IncludeSynonyms = true
	for _, broker := range []string{"", "1"} {
		describe.Resources = append(describe.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: broker,
			ConfigNames:  []string{name},
		})
	}

	for _, op := range []kmsg.IncrementalAlterConfigOp{
		kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete,
	} {
		change := setConfigRequest("", name, "3000000")
		change.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		change.Resources[0].Configs[0].Op = op
		s.send(to, change)
		s.awaitMetadata()
		s.send(to, describe)
	}
}
