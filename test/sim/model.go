package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
)

// referenceStateMachine is the reference copy of a Raft group's state machine. It applies each log
// entry once, as soon as any replica has applied it. It never restarts and never installs a
// snapshot. Every replica's stored state must match this reference at the same applied index.
type referenceStateMachine struct {
	stateMachine    actors.Machine
	appliedIndex    raftcore.Index
	keyValueHashes  map[string]uint64 // hash of each key with its value
	keyValueHashSum uint64            // sum of keyValueHashes
	hashSumByIndex  []uint64          // the value of keyValueHashSum at each applied index
	entryHashes     []uint64          // hash of each log entry, by log index
	recordIndexes   []raftcore.Index  // the log entries that appended records, in order
	// nextProposalSeq holds the sequence number of the next expected proposal from each proposer. A
	// proposer is a replica. It counts as a new proposer after each restart of its node.
	nextProposalSeq              map[raftcore.Origin]uint64
	duplicateProposalDescription string // describes a proposal that is in the log twice
	// clusterVersion is the highest cluster version (the version of the storage and replication
	// formats) of any applied entry. It determines how the state machine applies entries.
	clusterVersion raftcore.Version
}

// newReferenceStateMachine returns the reference state machine for a new Raft group. writeInitial
// writes the group's initial state, and may be nil.
func newReferenceStateMachine(
	g raftcore.GroupID, writeInitial func(*store.Batch, []byte), l partition.Limits,
) (m *referenceStateMachine, err error) {
	m = &referenceStateMachine{
		appliedIndex:    initialAppliedIndex,
		nextProposalSeq: map[raftcore.Origin]uint64{},
		keyValueHashes:  map[string]uint64{},
		hashSumByIndex:  make([]uint64, initialAppliedIndex+1),
		entryHashes:     make([]uint64, initialAppliedIndex+1),
	}

	kv := store.NewMem()
	b := new(store.Batch)
	if writeInitial != nil {
		writeInitial(b, nil)
	}

	for _, op := range b.Ops() {
		m.applyOp(op)
	}

	m.hashSumByIndex[initialAppliedIndex] = m.keyValueHashSum
	if err := kv.Commit(b, true); err != nil {
		return nil, err
	}

	v, err := kv.View()
	if err != nil {
		return nil, err
	}

	isCoordinator, err := coordinator.IsCoordinator(v, nil)
	switch {
	case err != nil:
	case g == raftcore.MetadataGroup:
		m.stateMachine, err = metadata.Open(v, nil)
	case isCoordinator:
		m.stateMachine, err = coordinator.Open(v, nil)
	default:
		m.stateMachine, err = partition.Open(v, nil, l)
	}

	return m, errors.Join(err, v.Close())
}

// initialAppliedIndex is the applied index of a newly created Raft group.
const initialAppliedIndex = 1

// apply applies one log entry and returns the result. Configuration changes and a new leader's
// empty entry only advance the applied index, and return nil.
func (m *referenceStateMachine) apply(at raftcore.Position, data []byte) (applied *compacted.AppliedEntry) {
	if e, err := raftcore.DecodeEntry(data); err == nil {
		if e.FirstSeq < m.nextProposalSeq[e.Origin] {
			m.duplicateProposalDescription = fmt.Sprintf("entry %d has proposal %d of %+v",
				at.Index, e.FirstSeq, e.Origin)
		}

		m.nextProposalSeq[e.Origin] = e.FirstSeq + uint64(len(e.Payloads))
		m.clusterVersion = max(m.clusterVersion, e.Version)
		e.Version = m.clusterVersion
		highWatermark := m.partitionSummary().HighWatermark
		b := new(store.Batch)
		applied = &compacted.AppliedEntry{
			Position: at,
			Data:     data,
			Entry:    e,
			Outcomes: m.stateMachine.Apply(at, &e, b),
			Writes:   b,
		}

		for _, op := range b.Ops() {
			m.applyOp(op)
		}

		if m.partitionSummary().HighWatermark > highWatermark {
			m.recordIndexes = append(m.recordIndexes, at.Index)
		}
	}

	m.appliedIndex = at.Index
	m.hashSumByIndex = append(m.hashSumByIndex, m.keyValueHashSum)
	m.entryHashes = append(m.entryHashes, entryHash(at, data))
	return applied
}

// partitionSummary returns the zero value unless the Raft group is a partition.
func (m *referenceStateMachine) partitionSummary() partition.Summary {
	if p, ok := m.stateMachine.(*partition.StateMachine); ok {
		return p.Summary()
	}
	return partition.Summary{}
}

func (m *referenceStateMachine) applyOp(op store.Op) {
	switch op.Kind {
	case store.Set:
		m.deleteKey(string(op.Key))
		h := keyValueHash(op.Key, append(bytes.Clone(op.Head), op.Value...))
		m.keyValueHashes[string(op.Key)] = h
		m.keyValueHashSum = m.keyValueHashSum + h
	case store.Delete:
		m.deleteKey(string(op.Key))
	case store.DeleteRange:
		for key := range m.keyValueHashes { // keys are independent: the order does not matter
			if key >= string(op.Key) && key < string(op.Value) {
				m.deleteKey(key)
			}
		}
	}
}

func (m *referenceStateMachine) deleteKey(key string) {
	m.keyValueHashSum -= m.keyValueHashes[key]
	delete(m.keyValueHashes, key)
}

// compareWithStoredState returns the sum of the hashes of all keys and values in a replica's state,
// which is stored under prefix. If m is at the same applied index as the replica, difference
// describes how the two states differ.
func (m *referenceStateMachine) compareWithStoredState(
	v store.View, prefix []byte, applied raftcore.Index,
) (sum uint64, difference string, err error) {
	found := 0
	err = v.Scan(prefix, append(bytes.Clone(prefix), bytes.Repeat([]byte{0xff}, 32)...), false,
		func(key, value []byte) bool {
			h := keyValueHash(key[len(prefix):], value)
			sum += h
			if m != nil && m.appliedIndex == applied && m.keyValueHashes[string(key[len(prefix):])] != h {
				difference = fmt.Sprintf(": key %x", key[len(prefix):])
			}
			found++
			return true
		})

	if m != nil && m.appliedIndex == applied && difference == "" && found != len(m.keyValueHashes) {
		difference = fmt.Sprintf(": %d keys of %d", found, len(m.keyValueHashes))
	}
	return sum, difference, err
}

func entryHash(at raftcore.Position, data []byte) uint64 {
	return xxhash.Sum64(data) ^ at.Term*fnvPrime
}

func keyValueHash(key, value []byte) uint64 { return xxhash.Sum64(key)*fnvPrime ^ xxhash.Sum64(value) }

// stateMachineChecker compares the state that replicas have stored with a reference state machine
// of each Raft group.
type stateMachineChecker struct {
	sim              *simulation
	referenceByGroup map[raftcore.GroupID]*referenceStateMachine
}

// initialStateWriter returns the function that writes a Raft group's initial state, or nil if that
// state is empty. known is false if no node's metadata lists the Raft group yet.
func (mc *stateMachineChecker) initialStateWriter(
	g raftcore.GroupID,
) (writeInitial func(*store.Batch, []byte), known bool) {
	if g == raftcore.MetadataGroup {
		return nil, true
	}

	for _, n := range mc.sim.nodes {
		if n.routerCore == nil {
			continue
		}

		meta := n.routerCore.Table().Meta
		t, number, ok := meta.Partition(g)
		switch first := mc.sim.topicAdmin.firstOffset(t.GetRequestId(), number); {
		case !ok:
			continue
		case t == meta.Coordinators():
			return coordinator.PutInitialState, true
		case first > 0:
			return func(b *store.Batch, prefix []byte) { partition.PutInitialState(b, prefix, first) }, true
		}

		return nil, true
	}

	return nil, false
}

// advanceReferenceMachine brings a Raft group's reference state machine up to the applied index of
// a replica. It reads the missing entries from that replica's store. The replica cannot have
// truncated them yet, because it stores its applied state before it truncates its log.
func (mc *stateMachineChecker) advanceReferenceMachine(n *node, s *actors.Status) {
	sim := mc.sim
	m := mc.referenceByGroup[s.Group]
	if m == nil {
		writeInitial, known := mc.initialStateWriter(s.Group)
		if !known {
			return
		}

		var err error
		m, err = newReferenceStateMachine(s.Group, writeInitial, sim.singleBatchProducers.limits)
		if err != nil {
			sim.failf("an empty state machine does not open", "group %d: %v", s.Group, err)
			return
		}
		mc.referenceByGroup[s.Group] = m
	}

	if s.Applied <= m.appliedIndex {
		return
	}

	v, err := n.memStore.View()
	if err != nil {
		return // The node has lost power. Another replica will supply the same entries.
	}
	defer v.Close()

	generation, err := store.CurrentKeyGeneration(v, s.Group)
	for err == nil && m.appliedIndex < s.Applied {
		var at raftcore.Position
		var data []byte
		at, data, err = store.ReadEntryData(v, s.Group, generation, m.appliedIndex+1)
		if err == nil {
			applied := m.apply(at, data)
			sim.upgrade.onEntryApplied(s.Group, applied)
			sim.compaction.onEntryApplied(n, s.Group, applied)
			sim.outcomeChecker.onEntryApplied(s.Group, m.stateMachine, applied)
			sim.transactions.onEntryApplied(s.Group, applied)
			sim.tiering.onEntryApplied(n, s.Group, m.stateMachine, applied)
			sim.rebalanceDriver.onEntryApplied(m, applied)
			sim.aclChecker.onEntryApplied(m.stateMachine, data)
		}
	}

	if m.duplicateProposalDescription != "" {
		sim.failf("a proposal comes twice", "group %d: %s", s.Group, m.duplicateProposalDescription)
	}
	if err != nil {
		sim.failf("an entry is applied that is not stored", "node %d, group %d has applied %d: %v",
			n.id, s.Group, s.Applied, err)
	}
}

// checkStoredState checks the state machine of Raft group g on a node's disk. It must equal the
// reference model's state at the same applied index.
func (mc *stateMachineChecker) checkStoredState(n *node, g raftcore.GroupID) {
	v, err := n.memStore.View()
	if err != nil {
		return // the node has lost power
	}
	defer v.Close()

	generation, err := store.CurrentKeyGeneration(v, g)
	if errors.Is(err, store.ErrReplicaDeleted) || errors.Is(err, store.ErrNoGroup) {
		return // deleted or not yet created; other checks cover that
	}

	state, err2 := store.LoadAppliedState(v, g, generation)
	sum, differs, err3 := mc.referenceByGroup[g].compareWithStoredState(v, store.StateMachineKeyPrefix(g, generation),
		state.AppliedIndex)
	if err = errors.Join(err, err2, err3); err != nil {
		mc.sim.failf("the store can't be read", "node %d, group %d: %v", n.id, g, err)
		return
	}

	m := mc.referenceByGroup[g]
	if m != nil && state.AppliedIndex <= m.appliedIndex && sum != m.hashSumByIndex[state.AppliedIndex] {
		mc.sim.failf("state machines differ",
			"node %d, group %d has stored something else at index %d than what the log makes of it%s",
			n.id, g, state.AppliedIndex, differs)
	}

	mc.checkAppliedLogEntries(n, v, g, generation, state)
	mc.sim.compaction.checkReplica(n, v, g, generation, state.LastTruncated.Index, true)
}

// checkAppliedLogEntries compares every applied entry in a replica's log with the reference state
// machine. This also covers entries that no client reads.
func (mc *stateMachineChecker) checkAppliedLogEntries(
	n *node, v store.View, g raftcore.GroupID, generation uint64, state store.State,
) {
	m := mc.referenceByGroup[g]
	if m == nil {
		return
	}

	for i := state.LastTruncated.Index + 1; i <= min(state.AppliedIndex, m.appliedIndex); i++ {
		at, data, err := store.ReadEntryData(v, g, generation, i)
		if err != nil || entryHash(at, data) != m.entryHashes[i] {
			mc.sim.failf("a copy lacks an entry", "node %d, group %d: entry %d of %d-%d is not what was applied (%v)",
				n.id, g, i, state.LastTruncated.Index+1, state.AppliedIndex, err)
			return
		}
	}

	// A compacted partition may keep records outside its Raft log. checkReplica reads them all.
	compactable, ok := m.stateMachine.(actors.CompactedStateMachine)
	isCompacted := ok && compactable.Summary().Revision > 0
	if records, ok := m.stateMachine.(actors.RecordStateMachine); ok && !isCompacted &&
		state.AppliedIndex == m.appliedIndex &&
		state.LastTruncated.Index > max(records.Discarded(), initialAppliedIndex) {
		mc.sim.failf("a copy lacks records",
			"node %d, group %d: its log is truncated to %d, which records stand in from %d on",
			n.id, g, state.LastTruncated.Index, records.Discarded()+1)
	}
}

// checkVotersStoredState runs checkStoredState on every voter of g.
func (mc *stateMachineChecker) checkVotersStoredState(g raftcore.GroupID) {
	l := mc.sim.leaderOf(g)
	if mc.sim.violation != nil || l == nil {
		return
	}
	for _, id := range l.status(g).Voters {
		mc.checkStoredState(mc.sim.node(id), g)
	}
}

// checkMetadataInMemory compares a node's in-memory cluster metadata with the reference state
// machine, if both are at the same applied index.
func (n *node) checkMetadataInMemory() {
	s := n.status(raftcore.MetadataGroup)
	m := n.sim.stateMachineChecker.referenceByGroup[raftcore.MetadataGroup]
	if !n.up || n.paused || s == nil || s.Applied != m.appliedIndex {
		return
	}

	log, ok := m.stateMachine.(*metadata.StateMachine)
	if !ok || n.sim.violation != nil {
		return
	}
	if diff := diffMetadata(n.routerCore.Table().Meta, log.State()); diff != "" {
		n.sim.failf("a node shows other metadata than it has applied", "node %d has %s", n.id, diff)
	}
}

// diffMetadata describes the first difference between two states of the cluster metadata, or
// returns "".
func diffMetadata(a, b *metadata.State) string {
	switch {
	case a.Allocators() != b.Allocators():
		return fmt.Sprintf("next ids %+v, not %+v", a.Allocators(), b.Allocators())
	case !slices.EqualFunc(slices.Collect(a.Topics()), slices.Collect(b.Topics()),
		func(a, b *metav1.Topic) bool { return proto.Equal(a, b) }):
		return fmt.Sprintf("other topics: %d and %d", a.TopicCount(), b.TopicCount())
	case !slices.Equal(topicNames(a), topicNames(b)):
		return "topics under other names"
	case !slices.EqualFunc(a.Nodes(), b.Nodes(), func(a, b *metav1.Node) bool { return proto.Equal(a, b) }):
		return fmt.Sprintf("other nodes: %v and %v", a.Nodes(), b.Nodes())
	}

	for _, n := range b.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); !slices.Equal(a.Removals(id), b.Removals(id)) {
			return fmt.Sprintf("other replicas to delete on node %d: %v, not %v", id, a.Removals(id), b.Removals(id))
		}
	}
	return ""
}

func topicNames(s *metadata.State) (names []string) {
	for t := range s.TopicsByName() {
		names = append(names, t.GetName())
	}
	return names
}
