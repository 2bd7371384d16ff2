package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	randomScriptPrefix = "random/"
	randomScriptSteps  = 40
	// versionSweepsPerType is the number of sweeps per request type in a full run. A sweep is a
	// script that sends every version of one request type.
	versionSweepsPerType = 3
	// versionSweepRequestsMin is the minimum number of random requests in a sweep, which is a
	// script that sends every version of one request type. The sweep's initial valid requests do
	// not count.
	versionSweepRequestsMin = 16
)

// randomRequestSender sends a request of one type in the given version, with random content. It may
// first send other requests to create the state that it needs.
type randomRequestSender func(s *script, version int16)

var randomSenderByRequestType = map[kmsg.Key]randomRequestSender{
	kmsg.Produce:                      sendRandomProduce,
	kmsg.InitProducerID:               sendRandomInitProducerID,
	kmsg.DeleteRecords:                sendRandomDeleteRecords,
	kmsg.Fetch:                        sendRandomFetch,
	kmsg.ListOffsets:                  sendRandomListOffsets,
	kmsg.OffsetForLeaderEpoch:         sendRandomOffsetForLeaderEpoch,
	kmsg.Metadata:                     sendRandomMetadata,
	kmsg.DescribeTopicPartitions:      sendRandomDescribeTopicPartitions,
	kmsg.CreateTopics:                 sendRandomCreateTopics,
	kmsg.DeleteTopics:                 sendRandomDeleteTopics,
	kmsg.CreatePartitions:             sendRandomCreatePartitions,
	kmsg.DescribeConfigs:              sendRandomDescribeConfigs,
	kmsg.AlterConfigs:                 sendRandomAlterConfigs,
	kmsg.IncrementalAlterConfigs:      sendRandomIncrementalAlterConfigs,
	kmsg.ListConfigResources:          sendRandomListConfigResources,
	kmsg.ApiVersions:                  sendRandomAPIVersions,
	kmsg.DescribeCluster:              sendRandomDescribeCluster,
	kmsg.DescribeQuorum:               sendRandomDescribeQuorum,
	kmsg.DescribeLogDirs:              sendRandomDescribeLogDirs,
	kmsg.ElectLeaders:                 sendRandomElectLeaders,
	kmsg.AlterPartitionAssignments:    sendRandomAlterReassignments,
	kmsg.ListPartitionReassignments:   sendRandomListReassignments,
	kmsg.FindCoordinator:              sendRandomFindCoordinator,
	kmsg.OffsetCommit:                 sendRandomOffsetCommit,
	kmsg.OffsetFetch:                  sendRandomOffsetFetch,
	kmsg.OffsetDelete:                 sendRandomOffsetDelete,
	kmsg.DescribeGroups:               sendRandomDescribeGroups,
	kmsg.ListGroups:                   sendRandomListGroups,
	kmsg.DeleteGroups:                 sendRandomDeleteGroups,
	kmsg.JoinGroup:                    sendRandomJoinGroup,
	kmsg.SyncGroup:                    sendRandomSyncGroup,
	kmsg.Heartbeat:                    sendRandomHeartbeat,
	kmsg.LeaveGroup:                   sendRandomLeaveGroup,
	kmsg.ConsumerGroupHeartbeat:       sendRandomConsumerGroupHeartbeat,
	kmsg.ConsumerGroupDescribe:        sendRandomConsumerGroupDescribe,
	kmsg.CreateACLs:                   sendRandomCreateACLs,
	kmsg.DescribeACLs:                 sendRandomDescribeACLs,
	kmsg.DeleteACLs:                   sendRandomDeleteACLs,
	kmsg.AlterClientQuotas:            sendRandomAlterClientQuotas,
	kmsg.DescribeClientQuotas:         sendRandomDescribeClientQuotas,
	kmsg.AlterUserSCRAMCredentials:    sendRandomAlterCredentials,
	kmsg.DescribeUserSCRAMCredentials: sendRandomDescribeCredentials,
	kmsg.SASLHandshake:                sendRandomSASLHandshake,
	kmsg.SASLAuthenticate:             sendRandomSASLAuthenticate,
}

// relatedRequestTypes holds lists of request types that act on the same state, such as records or
// ACLs. A random script takes most of its requests from one list, so that they build on each other.
// A type that occurs several times in a list is chosen more often.
var relatedRequestTypes = [][]kmsg.Key{
	{kmsg.Produce, kmsg.Produce, kmsg.Produce, kmsg.Fetch, kmsg.Fetch, kmsg.Fetch, kmsg.ListOffsets, kmsg.DeleteRecords,
		kmsg.OffsetForLeaderEpoch},
	{kmsg.Produce, kmsg.Produce, kmsg.Fetch, kmsg.Fetch, kmsg.ListOffsets, kmsg.DeleteTopics, kmsg.CreatePartitions,
		kmsg.IncrementalAlterConfigs, kmsg.OffsetCommit, kmsg.OffsetFetch},
	{kmsg.Metadata, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.DescribeTopicPartitions,
		kmsg.DescribeConfigs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs},
	{kmsg.JoinGroup, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.OffsetCommit,
		kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.DescribeGroups, kmsg.ListGroups, kmsg.DeleteGroups},
	{kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat,
		kmsg.ConsumerGroupDescribe, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.ListGroups},
	{kmsg.CreateACLs, kmsg.DescribeACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.DescribeClientQuotas,
		kmsg.AlterUserSCRAMCredentials, kmsg.DescribeUserSCRAMCredentials},
}

// scriptSpec describes a test script. The script's name also seeds its random numbers.
type scriptSpec struct {
	name string
	run  func(*script)
	// runsAlone is set for a script that affects the whole cluster. It starts after all earlier
	// scripts have finished.
	runsAlone bool
	// hasIndependentRequests is true if no request of the script depends on the outcome of an
	// earlier one.
	hasIndependentRequests bool
}

// testPlan selects which test scripts run.
type testPlan struct {
	short             bool
	randomScriptCount int
	seed              uint64
	filter            *regexp.Regexp // nil selects all scripts
}

// includesDefaultScripts reports whether the plan has all scripts that run when no flag is set.
func (p testPlan) includesDefaultScripts() bool {
	return p.filter == nil && !p.short && p.seed == defaultSeed && p.randomScriptCount >= fullRandomScriptCount
}

// scripts returns the scripts in the order in which they start.
func (p testPlan) scripts(offered apiVersions) []scriptSpec {
	all := slices.Concat(compactionScenarios, recordScenarios, topicScenarios, groupScenarios, transactionScenarios,
		shareScenarios)
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(offered)), func(key kmsg.Key) bool {
		return randomSenderByRequestType[key] == nil
	})

	for number := 1; number == 1 || !p.short && number <= versionSweepsPerType; number++ {
		for _, key := range keys {
			all = append(all, scriptSpec{
				name: fmt.Sprintf("sweep/%s/%d", key.Name(), number),
				run:  func(s *script) { sendEveryVersion(s, key, number == 1) },
			})
		}
	}

	for i := range uint64(p.randomScriptCount) {
		all = append(all, scriptSpec{
			name: fmt.Sprint(randomScriptPrefix, p.seed+i),
			run:  func(s *script) { sendRandomRequests(s, keys) },
		})
	}

	all = slices.Concat(all, transactionAdminScenarios, clusterScenarios)
	return slices.DeleteFunc(all, func(spec scriptSpec) bool {
		return p.filter != nil && !p.filter.MatchString(spec.name)
	})
}

// sendEveryVersion sends random requests of one type, in every version that multiraftd supports. If
// startPlain is set, it begins with one valid request per version. This ensures that every version
// is compared, even if an invalid request later leaves Kafka and multiraftd in different states.
func sendEveryVersion(s *script, key kmsg.Key, startPlain bool) {
	offered := s.offeredVersions[key]
	count := offered.Max - offered.Min + 1
	generate := func(i int16) {
		s.reseedForNextStep()
		randomSenderByRequestType[key](s, offered.Max-i%count)
	}
	s.usualValuesOnly = startPlain
	if s.usualValuesOnly {
		for i := range count {
			generate(i)
		}
	}

	s.usualValuesOnly = false
	for i := range max(count, versionSweepRequestsMin) {
		generate(i)
	}
}

func sendRandomRequests(s *script, keys []kmsg.Key) {
	theme := pick(s, relatedRequestTypes...)
	for range randomScriptSteps {
		s.reseedForNextStep()
		key := pick(s, theme...)
		if chance(s, 20) || !slices.Contains(keys, key) {
			key = pick(s, keys...)
		}
		randomSenderByRequestType[key](s, pickVersion(s, key))
	}
}
