package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These labels identify the consumer groups of a script.
const (
	classicGroupLabel    = "classic"  // has members that use JoinGroup
	kip848GroupLabel     = "consumer" // has members that use ConsumerGroupHeartbeat (KIP-848)
	memberlessGroupLabel = "simple"   // has only committed offsets
	missingGroupLabel    = "missing"  // is never created
	// Is coordinated by the broker script.farBroker; script.homeBroker coordinates the others.
	farBrokerGroupLabel = "far"
)

// groupSet tracks a script's consumer groups. Each has a label, such as "classic", and must have
// the same coordinator in both clusters. The clusters map names to coordinators differently, so the
// set chooses a suitable name in each cluster. The comparison sees the label instead of the name.
type groupSet struct {
	s *script
	// Consumer group names that are still available, by their coordinator's broker ID.
	unusedNames map[int32][]string
	nameByLabel map[string]string
	classic     classicGroup
	consumer    consumerGroup
}

func newGroupSet(s *script) *groupSet {
	gs := &groupSet{s: s, nameByLabel: map[string]string{}, classic: classicGroup{s: s}, consumer: consumerGroup{s: s}}
	s.cleanups = append(s.cleanups, gs.removeAll)
	return gs
}

func (gs *groupSet) coordinatorOf(label string) int32 {
	if label == farBrokerGroupLabel {
		return gs.s.farBroker
	}
	return gs.s.homeBroker
}

// name returns the name of the consumer group with the given label.
func (gs *groupSet) name(label string) string {
	if name, ok := gs.nameByLabel[label]; ok {
		return name
	}
	if gs.unusedNames == nil {
		var err error
		gs.unusedNames, err = findGroupNames(gs.s.client, gs.s.homeBroker, gs.s.transcript.Prefix)
		gs.s.must(err)
	}
	broker := gs.coordinatorOf(label)
	unused := gs.unusedNames[broker]
	if len(unused) == 0 {
		gs.s.must(fmt.Errorf("broker %d coordinates too few of %d consumer group names", broker, groupCandidateCount))
	}
	gs.nameByLabel[label], gs.unusedNames[broker] = unused[0], unused[1:]
	gs.s.transcript.Aliases[unused[0]] = label
	return unused[0]
}

// pickName returns the name of any of the script's consumer groups.
func (gs *groupSet) pickName() string {
	return gs.name(pickUsually(gs.s, pick(gs.s, classicGroupLabel, kip848GroupLabel, memberlessGroupLabel), missingGroupLabel, farBrokerGroupLabel))
}

// awaitCoordinatorWrites waits until the group coordinator on the broker script.homeBroker has
// committed its pending writes, so that later reads see them. It does so by deleting a consumer
// group that does not exist. Kafka responds to such a write request only after all earlier writes
// are committed.
func (gs *groupSet) awaitCoordinatorWrites() {
	if len(gs.nameByLabel) > 0 {
		gs.remove(gs.s.homeBroker, gs.name(missingGroupLabel))
	}
}

// remove deletes consumer groups if they exist. The request is not recorded for the comparison.
func (gs *groupSet) remove(coordinator int32, names ...string) {
	resp, err := call[*kmsg.DeleteGroupsResponse](gs.s.client, coordinator, &kmsg.DeleteGroupsRequest{Groups: names})
	gs.s.must(err)
	// Tolerate NonEmptyGroup. It occurs only if the two clusters have diverged, which the
	// comparison reports.
	if err := firstError(resp, kerr.GroupIDNotFound, kerr.NonEmptyGroup); err != nil {
		gs.s.must(fmt.Errorf("deleting the script's consumer groups: %w", err))
	}
}

func (gs *groupSet) removeAll() {
	if gs.s.cluster.downBroker != 0 {
		return // Skip the cleanup, because no further script runs after a broker has been killed.
	}
	gs.classic.removeMembers()
	gs.consumer.removeMembers()
	for _, label := range slices.Sorted(maps.Keys(gs.nameByLabel)) {
		gs.remove(gs.coordinatorOf(label), gs.nameByLabel[label])
	}
}
