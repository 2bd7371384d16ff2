package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These labels stand for a test script's consumer groups. groupSet.name maps a label to the real
// name.
const (
	classicGroupLabel    = "classic"  // has members that use JoinGroup
	kip848GroupLabel     = "consumer" // has members that use ConsumerGroupHeartbeat (KIP-848)
	memberlessGroupLabel = "simple"   // has only committed offsets
	missingGroupLabel    = "missing"  // is never created
	// script.secondaryBroker coordinates this consumer group. script.primaryBroker coordinates the
	// others.
	secondaryBrokerGroupLabel = "far"
)

// groupSet tracks a test script's consumer groups. Each consumer group must have the same
// coordinator in Kafka and in multiraftd, but the two map names to coordinators differently. The
// script therefore refers to a consumer group by a label, such as "classic", and groupSet picks a
// suitable real name in each cluster. The comparison sees only the label.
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
	if label == secondaryBrokerGroupLabel {
		return gs.s.secondaryBroker
	}
	return gs.s.primaryBroker
}

// name returns the name of the consumer group with the given label.
func (gs *groupSet) name(label string) string {
	if name, ok := gs.nameByLabel[label]; ok {
		return name
	}

	if gs.unusedNames == nil {
		var err error
		gs.unusedNames, err = groupNamesByCoordinator(gs.s.client, gs.s.primaryBroker, gs.s.transcript.Prefix)
		gs.s.must(err)
	}

	broker := gs.coordinatorOf(label)
	unused := gs.unusedNames[broker]
	if len(unused) == 0 {
		gs.s.must(fmt.Errorf("broker %d coordinates too few of %d consumer group names",
			broker, groupNameCandidateCount))
	}

	gs.nameByLabel[label] = unused[0]
	gs.unusedNames[broker] = unused[1:]
	gs.s.transcript.Aliases[unused[0]] = label
	return unused[0]
}

// pickName returns the name of any of the script's consumer groups.
func (gs *groupSet) pickName() string {
	return gs.name(pickUsualOrUnusual(gs.s, pick(gs.s, classicGroupLabel, kip848GroupLabel, memberlessGroupLabel),
		missingGroupLabel, secondaryBrokerGroupLabel))
}

// awaitCoordinatorWrites waits until the group coordinator on script.primaryBroker has committed
// its pending writes, so that later reads see them. It sends DeleteGroups for a consumer group that
// does not exist. Kafka treats that request as a write, and responds only after all earlier writes
// are committed.
func (gs *groupSet) awaitCoordinatorWrites() {
	if len(gs.nameByLabel) > 0 {
		gs.remove(gs.s.primaryBroker, gs.name(missingGroupLabel))
	}
}

// remove deletes consumer groups if they exist. The request is not recorded for the comparison.
func (gs *groupSet) remove(coordinator int32, names ...string) {
	resp, err := call[*kmsg.DeleteGroupsResponse](gs.s.client, coordinator, &kmsg.DeleteGroupsRequest{Groups: names})
	gs.s.must(err)
	// Tolerate NonEmptyGroup. It occurs only if Kafka and multiraftd have reached different states,
	// and the comparison of their responses already reports that.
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
