package main

import (
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// secondaryBrokerPartition is the number of the partition that script.secondaryBroker leads in
// every topic. All other partitions have script.primaryBroker as their leader, so that one request
// can cover several of them.
const secondaryBrokerPartition = 2

// topicSet tracks the topics of one test script. It places their leaders on the same broker IDs in
// Kafka and in multiraftd.
type topicSet struct {
	s            *script
	liveByName   map[string]*topic
	deletedNames map[string]bool // names of the deleted topics that have not been recreated
	// deletedIDByName maps a topic name to the ID of the last deleted topic with that name.
	deletedIDByName map[string][16]byte
	// brokerRewritesBatches is true once a topic setting makes the broker compress or timestamp
	// batches itself. Batch sizes and timestamps can then differ between Kafka and multiraftd.
	brokerRewritesBatches bool
}

type topic struct {
	name       string
	id         [16]byte
	partitions []*partition
}

type partition struct {
	partitionLeaderState
	start, end int64 // log start offset and log end offset
}

func newTopicSet(s *script) *topicSet {
	ts := &topicSet{
		s:               s,
		liveByName:      map[string]*topic{},
		deletedNames:    map[string]bool{},
		deletedIDByName: map[string][16]byte{},
	}

	s.cleanups = append(s.cleanups, func() {
		defer ts.remove(slices.Sorted(maps.Keys(ts.liveByName))...)
		ts.checkLeadersUnchanged()
	})
	return ts
}

func topicIDText(id [16]byte) string { return hex.EncodeToString(id[:]) }

// leaderships returns a copy of the current leadership of all partitions. Each topic appears under
// both its name and its ID.
func (ts *topicSet) leaderships() map[string][]partitionLeaderState {
	all := map[string][]partitionLeaderState{}
	for name, t := range ts.liveByName { // The order does not matter for filling a map.
		for _, p := range t.partitions {
			all[name] = append(all[name], p.partitionLeaderState)
		}
		all[topicIDText(t.id)] = all[name]
	}
	return all
}

// create creates a topic with three replicas, and moves its leaders to fixed brokers (see
// moveLeadersToFixedBrokers). The settings are alternating names and values.
func (ts *topicSet) create(label string, partitionCount int32, settings ...string) *topic {
	spec := kmsg.CreateTopicsRequestTopic{Topic: ts.s.name(label), NumPartitions: partitionCount, ReplicationFactor: 3}
	for pair := range slices.Chunk(settings, 2) {
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	ts.createAll(spec)
	return ts.liveByName[spec.Topic]
}

func (ts *topicSet) createAll(specs ...kmsg.CreateTopicsRequestTopic) {
	if err := createTopics(ts.s.client, specs...); err != nil {
		ts.s.must(fmt.Errorf("creating the script's topics: %w", err))
	}
	var names []string
	for _, spec := range specs {
		names = append(names, spec.Topic)
	}
	ts.moveLeadersToFixedBrokers(names...)
}

// remove deletes topics. The request is not recorded for the comparison.
func (ts *topicSet) remove(names ...string) {
	if len(names) == 0 {
		return
	}

	ts.s.must(callExpectingSuccess(ts.s.client, ts.s.cluster.liveBrokers()[0], &kmsg.DeleteTopicsRequest{
		Version:       4,
		TopicNames:    names,
		TimeoutMillis: adminTimeoutMillis,
	}))

	ts.s.awaitMetadata()
	for _, name := range names {
		delete(ts.liveByName, name)
	}
}

// lookUp returns a broker's metadata for a topic, without creating the topic.
func (ts *topicSet) lookUp(broker int32, name string) (kmsg.MetadataResponseTopic, error) {
	resp, err := call[*kmsg.MetadataResponse](ts.s.client, broker, metadataRequest(12, name))
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	if len(resp.Topics) != 1 {
		return kmsg.MetadataResponseTopic{}, fmt.Errorf("the metadata of %s lists %d topics", name, len(resp.Topics))
	}

	t := resp.Topics[0]
	slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
		return int(a.Partition - b.Partition)
	})
	return t, kerr.ErrorForCode(t.ErrorCode)
}

// exists reports whether a topic exists. All brokers must have applied the latest metadata.
func (ts *topicSet) exists(name string) bool {
	t, err := ts.lookUp(ts.s.cluster.liveBrokers()[0], name)
	if t.ErrorCode == 0 {
		ts.s.must(err)
	}
	return t.ErrorCode == 0
}

// recordDeletedTopics asks the cluster which topics still exist, and marks the missing ones as
// deleted. Call it after a request that may have deleted topics.
func (ts *topicSet) recordDeletedTopics() {
	for _, name := range slices.Sorted(maps.Keys(ts.liveByName)) {
		if !ts.exists(name) {
			ts.deletedNames[name] = true
			ts.deletedIDByName[name] = ts.liveByName[name].id
			delete(ts.liveByName, name)
		}
	}

	// Kafka removes a deleted topic's committed offsets in the background. Wait until the group
	// coordinator has done so.
	ts.s.groups.awaitCoordinatorWrites()
}

// partitionCheck reports whether the metadata of a partition is in an expected state.
type partitionCheck func(kmsg.MetadataResponseTopicPartition) bool

func hasPreferredLeader(p kmsg.MetadataResponseTopicPartition) bool {
	return len(p.Replicas) > 0 && p.Leader == p.Replicas[0] && len(p.ISR) == len(p.Replicas)
}

// awaitTopic waits until all live brokers report the same leaders for a topic, and every partition
// passes the check.
func (ts *topicSet) awaitTopic(name, condition string, check partitionCheck) (agreed kmsg.MetadataResponseTopic) {
	sameLeader := func(a, b kmsg.MetadataResponseTopicPartition) bool {
		return a.Leader == b.Leader && a.LeaderEpoch == b.LeaderEpoch
	}
	ts.s.await(fmt.Sprintf("every partition of %s %s", name, condition), func() error {
		for i, broker := range ts.s.cluster.liveBrokers() {
			t, err := ts.lookUp(broker, name)
			if err != nil {
				return err
			}

			for _, p := range t.Partitions {
				if !check(p) {
					return fmt.Errorf("broker %d reports %+v", broker, p)
				}
			}

			if i > 0 && !slices.EqualFunc(agreed.Partitions, t.Partitions, sameLeader) {
				return fmt.Errorf("the brokers report different leaders: %+v and %+v", agreed.Partitions, t.Partitions)
			}
			agreed = t
		}
		return nil
	})
	return agreed
}

// awaitAndRecordLeaders waits until all live brokers agree on the topic's leaders, every partition
// passes the check, and the leaders serve requests. It records the ID and leaders of the topic in
// ts.live.
func (ts *topicSet) awaitAndRecordLeaders(name, condition string, check partitionCheck) *topic {
	metadata := ts.awaitTopic(name, condition, check)
	t := ts.liveByName[name]
	if t == nil {
		t = &topic{name: name, id: metadata.TopicID}
		ts.liveByName[name] = t
		delete(ts.deletedNames, name)
		ts.s.registerAlias(topicIDText(t.id), strings.TrimPrefix(name, ts.s.transcript.Prefix))
	}

	for i, reported := range metadata.Partitions {
		if i == len(t.partitions) {
			t.partitions = append(t.partitions, &partition{
				partitionLeaderState: partitionLeaderState{Epoch: reported.LeaderEpoch, PreviousEpoch: -1},
			})
		}

		p := t.partitions[i]
		if p.Epoch != reported.LeaderEpoch {
			p.PreviousEpoch = p.Epoch
			p.Epoch = reported.LeaderEpoch
		}

		p.Leader = reported.Leader
		if p.Leader > 0 {
			ts.s.await("the leader serves requests", func() error {
				return callExpectingSuccess(ts.s.client, p.Leader, listOffsetsRequest(4, t, int32(i), latestOffset))
			})
		}
	}

	return t
}

// replicasLedBy returns all brokers, starting with the given one.
func replicasLedBy(leader int32) []int32 {
	return []int32{leader, nextBroker(leader), nextBroker(nextBroker(leader))}
}

// assignment holds replica lists by topic name and partition.
type assignment map[string]map[int32][]int32

// moveLeadersToFixedBrokers moves the leaders of the topics' new partitions to fixed brokers, so
// that Kafka and multiraftd have the same leaders. Partition number secondaryBrokerPartition goes
// to script.secondaryBroker, and all other partitions go to script.primaryBroker.
func (ts *topicSet) moveLeadersToFixedBrokers(names ...string) {
	detour := assignment{}
	final := assignment{}
	for _, name := range names {
		detour[name] = map[int32][]int32{}
		final[name] = map[int32][]int32{}
		for i, p := range ts.awaitTopic(name, "has a leader", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader > 0
		}).Partitions {
			if known := ts.liveByName[name]; known != nil && i < len(known.partitions) {
				continue
			}

			leader := ts.s.primaryBroker
			if p.Partition == secondaryBrokerPartition {
				leader = ts.s.secondaryBroker
			}

			final[name][p.Partition] = replicasLedBy(leader)
			// If the partition already has the wanted leader at epoch 0, move the leadership away
			// and back. This raises the epoch, so that requests can carry a stale one.
			if p.Leader == leader && p.LeaderEpoch == 0 {
				detour[name][p.Partition] = replicasLedBy(nextBroker(leader))
			}
		}
	}

	ts.moveLeaders(detour)
	ts.moveLeaders(final)
	ts.s.awaitMetadata()
	for _, name := range names {
		for _, p := range ts.awaitAndRecordLeaders(name, "has its preferred leader", hasPreferredLeader).partitions {
			p.LeaderPlaced = true
			p.ReplicasPlaced = true
		}
	}
}

// moveLeaders reassigns partitions, and makes the first replica of each its leader.
func (ts *topicSet) moveLeaders(a assignment) {
	reassign := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: adminTimeoutMillis}
	elect := &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: adminTimeoutMillis}
	for _, name := range slices.Sorted(maps.Keys(a)) {
		for _, number := range slices.Sorted(maps.Keys(a[name])) {
			reassign.Topics = append(reassign.Topics, reassignment(name, number, a[name][number]))
		}

		if len(a[name]) > 0 {
			elect.Topics = append(elect.Topics, kmsg.ElectLeadersRequestTopic{
				Topic:      name,
				Partitions: slices.Sorted(maps.Keys(a[name])),
			})
		}
	}

	if len(elect.Topics) == 0 {
		return
	}

	ts.s.must(callExpectingSuccess(ts.s.client, ts.s.primaryBroker, reassign))
	for _, t := range elect.Topics {
		ts.awaitReassignments(t.Topic, t.Partitions...)
		ts.awaitTopic(t.Topic, "has its new replicas", func(p kmsg.MetadataResponseTopicPartition) bool {
			return a[t.Topic][p.Partition] == nil || slices.Equal(p.Replicas, a[t.Topic][p.Partition])
		})
	}

	ts.s.await("the preferred leaders are elected", func() error {
		resp, err := call[*kmsg.ElectLeadersResponse](ts.s.client, ts.s.primaryBroker, elect)
		if err != nil {
			return err
		}
		return firstError(resp, kerr.ElectionNotNeeded)
	})
}

// awaitReassignments waits until none of the topic's given partitions is being reassigned.
func (ts *topicSet) awaitReassignments(name string, partitions ...int32) {
	ts.s.await("the reassignments of "+name+" have finished", func() error {
		resp, err := call[*kmsg.ListPartitionReassignmentsResponse](ts.s.client, ts.s.primaryBroker,
			listReassignmentsRequest(name, partitions...))
		if err != nil {
			return err
		}
		if len(resp.Topics) > 0 {
			return fmt.Errorf("in progress: %+v", resp.Topics)
		}
		return firstError(resp)
	})
}

// checkLeadersUnchanged fails the script if a partition's leader has changed unexpectedly, for
// example on an overloaded machine. Without this check, the change would show up as confusing
// differences between Kafka's and multiraftd's responses.
func (ts *topicSet) checkLeadersUnchanged() {
	for _, name := range slices.Sorted(maps.Keys(ts.liveByName)) {
		reported, err := ts.lookUp(ts.s.primaryBroker, name)
		ts.s.must(err)
		for i, p := range ts.liveByName[name].partitions {
			if i < len(reported.Partitions) && p.LeaderPlaced && reported.Partitions[i].LeaderEpoch != p.Epoch {
				ts.s.must(fmt.Errorf("the leader of %s/%d changed unexpectedly; the machine may be overloaded",
					name, i))
			}
		}
	}
}
