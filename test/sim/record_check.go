package main

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/history"
)

// observedPartition records everything that clients have observed of a partition. The value at an
// offset must never change.
type observedPartition struct {
	group                   raftcore.GroupID
	topicID                 uint64
	partitionIndex          uint32
	lowestReplicationFactor int // lowest replication factor ever requested
	firstOffset             raftcore.Offset
	valueByOffset           map[raftcore.Offset]uint64
	operationHistory        history.History
	// deletionRequested is set once a client has requested deletion of the topic.
	deletionRequested bool
	retention         retentionState
	// compactionModel checks compaction. It is nil unless the partition has keyed records and may
	// be compacted.
	compactionModel *compacted.Partition
}

// toHistoryOffset converts a partition offset to the offset that the linearizability checker
// (package history) uses. The checker assumes that every partition starts at offset 0.
func (l *observedPartition) toHistoryOffset(o raftcore.Offset) int64 { return int64(o - l.firstOffset) }

// recordChecker checks that acknowledged and served records are durable, never change, and are
// retained for as long as their topic requires.
type recordChecker struct {
	sim              *simulation
	partitionByGroup map[raftcore.GroupID]*observedPartition
}

// checkValuesUnchanged compares values observed at an offset with all earlier observations.
func (rc *recordChecker) checkValuesUnchanged(
	l *observedPartition, observer string, offset raftcore.Offset, values []uint64,
) {
	for i, v := range values {
		at := offset + raftcore.Offset(i)
		known, ok := l.valueByOffset[at]
		if !ok {
			l.valueByOffset[at] = v
			continue
		}

		if known != v {
			rc.sim.failf("a record changes", "group %d, offset %d: %s has %d, it was %d",
				l.group, at, observer, v, known)
			return
		}
	}
}

// checkAck checks, at the moment of an acknowledgement, that a majority has fsynced the entry.
func (rc *recordChecker) checkAck(n *node, l *observedPartition, res actors.ProposeResult, values []uint64) {
	h, ok := n.routerCore.Table().Replica(l.group)
	if !ok {
		rc.sim.failf("an acknowledgement from nowhere", "node %d has no replica of group %d", n.id, l.group)
		return
	}

	// If the topic is being deleted, skip the durability check below, because replicas may already
	// have deleted their data.
	if l.deletionRequested {
		rc.checkValuesUnchanged(l, "an acknowledgement", res.Outcome.Offset, values)
		return
	}

	have, need := rc.countFsyncedVoters(l.group, res.EntryPosition, h.Status.Load().Voters)
	if have < need || res.FsyncedReplicas < need {
		rc.sim.failf("acknowledged before it is durable on a majority",
			"node %d, group %d, index %d: durable on %d nodes, reported %d, need %d",
			n.id, l.group, res.EntryPosition.Index, have, res.FsyncedReplicas, need)
	}
	rc.checkValuesUnchanged(l, "an acknowledgement", res.Outcome.Offset, values)
}

// checkRead checks that served records match earlier observations and are fsynced on a majority.
func (rc *recordChecker) checkRead(n *node, l *observedPartition, from raftcore.Offset, p readResult) {
	if len(p.recordValues) == 0 {
		return
	}

	rc.sim.addToTraceHash(n.id, uint64(from), uint64(len(p.recordValues)))
	rc.checkValuesUnchanged(l, "a read", from, p.recordValues)
	h, ok := n.routerCore.Table().Replica(l.group)
	if !ok || h.Status.Load() == nil {
		return
	}

	if have, need := rc.countFsyncedVoters(l.group, p.lastEntryPosition, h.Status.Load().Voters); have < need {
		rc.sim.failf("served before it is committed",
			"node %d, group %d, offset %d at index %d: on the disks of %d nodes, need %d",
			n.id, l.group, p.nextOffset-1, p.lastEntryPosition.Index, have, need)
	}
}

// countFsyncedVoters returns how many voters have fsynced a log entry, and how many are needed for
// a quorum. If too few of the given voters have the entry, it counts the Raft group's latest voters
// instead, because a membership change may have deleted some of the old replicas.
func (rc *recordChecker) countFsyncedVoters(
	g raftcore.GroupID, at raftcore.Position, voters []raftcore.NodeID,
) (have, need int) {
	have, need = rc.countFsyncedOnNodes(g, at, voters)
	now := rc.sim.membershipChecker.latestStatusByGroup[g]
	if have < need && now != nil {
		have, need = rc.countFsyncedOnNodes(g, at, now.Voters)
	}

	// During a joint configuration, also accept a quorum of the old voters. The entry may have
	// committed before the change, and not have reached the new voters yet.
	before := rc.sim.membershipChecker.lastNonJointStatus[g]
	if have < need && now != nil && now.Joint && before != nil {
		have, need = rc.countFsyncedOnNodes(g, at, before.Voters)
	}
	return have, need
}

func (rc *recordChecker) countFsyncedOnNodes(
	g raftcore.GroupID, at raftcore.Position, voters []raftcore.NodeID,
) (have, need int) {
	for _, id := range voters {
		if n := rc.sim.node(id); n != nil && n.durabilityChecker.hasSyncedEntry(g, at) {
			have++
		}
	}
	return have, len(voters)/2 + 1
}

// checkFinalLogs compares every voter's stored state with the simulator's reference state machine.
// It also checks the clients' recorded operations against each partition's final log. It returns
// the number of time windows that the Porcupine linearizability checker searched.
func (rc *recordChecker) checkFinalLogs() (windows int) {
	sim := rc.sim
	for _, g := range sim.activeRaftGroups() {
		sim.stateMachineChecker.checkVotersStoredState(g)
		l := rc.partitionByGroup[g]
		if l == nil || sim.violation != nil {
			continue
		}

		start, values, ok := rc.readFinalLog(l)
		if !ok {
			continue
		}

		l.operationHistory.SetFinalLog(l.toHistoryOffset(start), values)
		if err := history.Check(&l.operationHistory); err != nil {
			sim.failf("history", "group %d: %v", g, err)
			return windows
		}

		s, err := history.CheckWithPorcupine(&l.operationHistory, history.PorcupineLimits{})
		if err != nil {
			sim.failf("linearizability", "group %d: %v", g, err)
		}
		windows += s.Windows
	}
	return windows
}

// readFinalLog returns a partition's records at the end of the simulation, and compares them with
// all earlier observations. ok is false if no log is available for the linearizability check.
func (rc *recordChecker) readFinalLog(l *observedPartition) (start raftcore.Offset, values []uint64, ok bool) {
	if l.compactionModel != nil {
		return rc.sim.compaction.uncompactedLog(l)
	}

	start, values, err := rc.sim.leaderOf(l.group).readAll(l.group)
	if err != nil {
		rc.sim.failf("the log can't be read", "group %d: %v", l.group, err)
		return 0, nil, false
	}

	rc.checkValuesUnchanged(l, "the final log", start, values)
	return start, values, true
}

// readResult holds the records of one read, and the Raft log position of the last one.
type readResult struct {
	recordValues      []uint64
	nextOffset        raftcore.Offset
	lastEntryPosition raftcore.Position
	logStart          raftcore.Offset
	highWatermark     raftcore.Offset
}

// readRecords reads from a single store view, like the router's Read call.
func readRecords(
	v store.View, g raftcore.GroupID, from raftcore.Offset, limit partition.ReadOptions,
) (readResult, error) {
	chunk, last, err := readView(v, g, from, limit)
	if err != nil {
		return readResult{}, err
	}

	values, err := consecutiveValues(chunk.Batches, from)
	if err != nil {
		return readResult{}, err
	}
	return readResult{values, chunk.Next, last, chunk.LogStart, chunk.HighWatermark}, nil
}

// readView also returns the position of the Raft entry that holds the chunk's last batch.
func readView(
	v store.View, g raftcore.GroupID, from raftcore.Offset, opts partition.ReadOptions,
) (chunk partition.Chunk, last raftcore.Position, err error) {
	generation, err := store.CurrentKeyGeneration(v, g)
	if err != nil {
		return chunk, last, err
	}

	var positions []raftcore.Position
	var loaded [][]byte
	entries := store.NewEntryReader(v, g, generation, nil)
	source := func(i raftcore.Index, upcoming ...raftcore.Index) (raftcore.Position, []byte, error) {
		at, data, err := entries.Read(i, upcoming...)
		positions, loaded = append(positions, at), append(loaded, data)
		return at, data, err
	}

	opts.Consecutive = func(i raftcore.Index, count, size int, end func() bool) (store.ConsecutiveEntries, error) {
		c, err := entries.ReadConsecutive(i, count, size, end)
		for n, e := range c.Entries {
			positions = append(positions, raftcore.Position{Index: i + raftcore.Index(n), Term: e.Term})
			loaded = append(loaded, e.Data)
		}
		return c, err
	}

	chunk, err = partition.Read(v, store.StateMachineKeyPrefix(g, generation), source, from, opts)

	// A read can load entries beyond its result.
	for i := 0; i < len(loaded) && len(chunk.Batches) > 0; i++ {
		if last = positions[i]; bytes.Contains(loaded[i], chunk.Batches[len(chunk.Batches)-1]) {
			break
		}
	}
	return chunk, last, err
}

// consecutiveValues returns the values of the records from the given offset on, which must have no gaps.
func consecutiveValues(batches [][]byte, from raftcore.Offset) (values []uint64, err error) {
	for _, b := range batches {
		records, err := recordbatch.Decode(b)
		if err != nil {
			return nil, err
		}

		for _, r := range records {
			if raftcore.Offset(r.Offset) < from {
				continue
			}
			if want := from + raftcore.Offset(len(values)); raftcore.Offset(r.Offset) != want {
				return nil, fmt.Errorf("offset %d follows %d", r.Offset, want-1)
			}
			if len(r.Value) != 8 {
				return nil, fmt.Errorf("offset %d holds %d bytes, not 8", r.Offset, len(r.Value))
			}
			values = append(values, binary.BigEndian.Uint64(r.Value))
		}
	}
	return values, nil
}

// readAll reads a whole partition from a node's disk.
func (n *node) readAll(g raftcore.GroupID) (start raftcore.Offset, values []uint64, err error) {
	v, err := n.memStore.View()
	if err != nil {
		return 0, nil, err
	}
	defer v.Close()

	generation, err := store.CurrentKeyGeneration(v, g)
	if err != nil {
		return 0, nil, err
	}

	start, high, err := partition.ReadBounds(v, store.StateMachineKeyPrefix(g, generation))
	if err != nil {
		return 0, nil, err
	}

	for next := start; next < high; {
		p, err := readRecords(v, g, next, n.sim.readOptions(1<<20))
		if err != nil {
			return 0, nil, err
		}
		if len(p.recordValues) == 0 {
			return 0, nil, fmt.Errorf("nothing at offset %d, below the watermark %d", next, high)
		}

		values = append(values, p.recordValues...)
		next = p.nextOffset
	}

	return start, values, nil
}
