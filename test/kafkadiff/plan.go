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
	// fullSweepCount is the number of sweeps per request type in a full run. A sweep is a script
	// that sends every version of one request type.
	fullSweepCount = 3
	// sweepStepsMin is the minimum number of random requests in a sweep, which is a script that
	// sends every version of one request type. The sweep's initial valid requests do not count.
	sweepStepsMin = 16
)

// requestGenerator sends a request of one type in the given version, with random content. It may
// first send other requests to create the state that it needs.
type requestGenerator func(s *script, version int16)

var generators = map[kmsg.Key]requestGenerator{
	kmsg.Produce:                      generateProduce,
	kmsg.InitProducerID:               generateInitProducerID,
	kmsg.DeleteRecords:                generateDeleteRecords,
	kmsg.Fetch:                        generateFetch,
	kmsg.ListOffsets:                  generateListOffsets,
	kmsg.OffsetForLeaderEpoch:         generateOffsetForLeaderEpoch,
	kmsg.Metadata:                     generateMetadata,
	kmsg.DescribeTopicPartitions:      generateDescribeTopicPartitions,
	kmsg.CreateTopics:                 generateCreateTopics,
	kmsg.DeleteTopics:                 generateDeleteTopics,
	kmsg.CreatePartitions:             generateCreatePartitions,
	kmsg.DescribeConfigs:              generateDescribeConfigs,
	kmsg.AlterConfigs:                 generateAlterConfigs,
	kmsg.IncrementalAlterConfigs:      generateIncrementalAlterConfigs,
	kmsg.ListConfigResources:          generateListConfigResources,
	kmsg.ApiVersions:                  generateAPIVersions,
	kmsg.DescribeCluster:              generateDescribeCluster,
	kmsg.DescribeQuorum:               generateDescribeQuorum,
	kmsg.DescribeLogDirs:              generateDescribeLogDirs,
	kmsg.ElectLeaders:                 generateElectLeaders,
	kmsg.AlterPartitionAssignments:    generateAlterReassignments,
	kmsg.ListPartitionReassignments:   generateListReassignments,
	kmsg.FindCoordinator:              generateFindCoordinator,
	kmsg.OffsetCommit:                 generateOffsetCommit,
	kmsg.OffsetFetch:                  generateOffsetFetch,
	kmsg.OffsetDelete:                 generateOffsetDelete,
	kmsg.DescribeGroups:               generateDescribeGroups,
	kmsg.ListGroups:                   generateListGroups,
	kmsg.DeleteGroups:                 generateDeleteGroups,
	kmsg.JoinGroup:                    generateJoinGroup,
	kmsg.SyncGroup:                    generateSyncGroup,
	kmsg.Heartbeat:                    generateHeartbeat,
	kmsg.LeaveGroup:                   generateLeaveGroup,
	kmsg.ConsumerGroupHeartbeat:       generateConsumerGroupHeartbeat,
	kmsg.ConsumerGroupDescribe:        generateConsumerGroupDescribe,
	kmsg.CreateACLs:                   generateCreateACLs,
	kmsg.DescribeACLs:                 generateDescribeACLs,
	kmsg.DeleteACLs:                   generateDeleteACLs,
	kmsg.AlterClientQuotas:            generateAlterClientQuotas,
	kmsg.DescribeClientQuotas:         generateDescribeClientQuotas,
	kmsg.AlterUserSCRAMCredentials:    generateAlterCredentials,
	kmsg.DescribeUserSCRAMCredentials: generateDescribeCredentials,
	kmsg.SASLHandshake:                generateSASLHandshake,
	kmsg.SASLAuthenticate:             generateSASLAuthenticate,
}

// relatedRequestTypes holds lists of request types that act on the same state, such as records or
// ACLs. A random script takes most of its requests from one list, so that they build on each other.
// A type that occurs several times in a list is chosen more often.
var relatedRequestTypes = [][]kmsg.Key{
	{kmsg.Produce, kmsg.Produce, kmsg.Produce, kmsg.Fetch, kmsg.Fetch, kmsg.Fetch, kmsg.ListOffsets, kmsg.DeleteRecords, kmsg.OffsetForLeaderEpoch},
	{kmsg.Produce, kmsg.Produce, kmsg.Fetch, kmsg.Fetch, kmsg.ListOffsets, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs, kmsg.OffsetCommit, kmsg.OffsetFetch},
	{kmsg.Metadata, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.DescribeTopicPartitions, kmsg.DescribeConfigs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs},
	{kmsg.JoinGroup, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.DescribeGroups, kmsg.ListGroups, kmsg.DeleteGroups},
	{kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupDescribe, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.ListGroups},
	{kmsg.CreateACLs, kmsg.DescribeACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.DescribeClientQuotas, kmsg.AlterUserSCRAMCredentials, kmsg.DescribeUserSCRAMCredentials},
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

// plan selects which test scripts run.
type plan struct {
	short             bool
	randomScriptCount int
	seed              uint64
	filter            *regexp.Regexp // nil selects all scripts
}

// includesDefaultRun reports whether the plan has all scripts that run when no flag is set.
func (p plan) includesDefaultRun() bool {
	return p.filter == nil && !p.short && p.seed == defaultSeed && p.randomScriptCount >= fullRandomScriptCount
}

// scripts returns the scripts in the order in which they start.
func (p plan) scripts(offered apiVersions) []scriptSpec {
	all := slices.Concat(compactionScenarios, recordScenarios, topicScenarios, groupScenarios, transactionScenarios)
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(offered)), func(key kmsg.Key) bool { return generators[key] == nil })
	for number := 1; number == 1 || !p.short && number <= fullSweepCount; number++ {
		for _, key := range keys {
			all = append(all, scriptSpec{name: fmt.Sprintf("sweep/%s/%d", key.Name(), number), run: func(s *script) { sendEveryVersion(s, key, number == 1) }})
		}
	}
	for i := range uint64(p.randomScriptCount) {
		all = append(all, scriptSpec{name: fmt.Sprint(randomScriptPrefix, p.seed+i), run: func(s *script) { sendRandomRequests(s, keys) }})
	}
	all = slices.Concat(all, transactionAdminScenarios, clusterScenarios)
	return slices.DeleteFunc(all, func(spec scriptSpec) bool { return p.filter != nil && !p.filter.MatchString(spec.name) })
}

// sendEveryVersion sends random requests of one type, in every version that multiraftd supports. If
// startPlain is set, it begins with one valid request per version. This ensures that every version
// is compared, even if an invalid request later leaves Kafka and multiraftd in different states.
func sendEveryVersion(s *script, key kmsg.Key, startPlain bool) {
	offered := s.offeredVersions[key]
	count := offered.Max - offered.Min + 1
	generate := func(i int16) {
		s.nextStep()
		generators[key](s, offered.Max-i%count)
	}
	if s.usualValuesOnly = startPlain; s.usualValuesOnly {
		for i := range count {
			generate(i)
		}
	}
	s.usualValuesOnly = false
	for i := range max(count, sweepStepsMin) {
		generate(i)
	}
}

func sendRandomRequests(s *script, keys []kmsg.Key) {
	theme := pick(s, relatedRequestTypes...)
	for range randomScriptSteps {
		s.nextStep()
		key := pick(s, theme...)
		if chance(s, 20) || !slices.Contains(keys, key) {
			key = pick(s, keys...)
		}
		generators[key](s, pickVersion(s, key))
	}
}
