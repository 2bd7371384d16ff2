package main

import (
	"errors"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// This file checks how package partition decides that an offset is out of range or that a batch is
// a duplicate. It calls that code the same way as the gRPC and Kafka listeners.

// offsetRangeCheck is a read at a valid offset that lies beyond a replica's stored log.
type offsetRangeCheck struct {
	node           *node
	incarnation    int
	group          raftcore.GroupID
	storedRangeErr partition.OutOfRangeError
}

// checkRange checks that a read at a valid offset beyond n's stored log is not rejected as out of
// range. If the decision needs a confirmed high watermark and n considers itself leader, it
// requests one.
func (rc *recordChecker) checkRange(n *node, g raftcore.GroupID, stored *partition.OutOfRangeError) {
	c := &offsetRangeCheck{n, n.incarnation, g, *stored}
	if s := n.status(g); c.checkOffset(partition.UnconfirmedWatermark) || s == nil || s.Role != raftcore.Leader {
		return
	}
	n.pendingRequests[c] = true
	n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.ReadEnd{Reply: c}})
}

// ReadEnd is part of actors.ReadEndReply.
func (c *offsetRangeCheck) ReadEnd(_, high raftcore.Offset, _ uint64, err error) {
	if !c.node.alive(c.incarnation) {
		return
	}
	if delete(c.node.pendingRequests, c); err == nil {
		c.node.sim.recordFault(offsetCheckedWithQuorum, "")
		c.checkOffset(high)
	}
}

// checkOffset checks the offset against a confirmed high watermark and reports whether the decision
// is final.
func (c *offsetRangeCheck) checkOffset(confirmed raftcore.Offset) bool {
	err := partition.CheckOffset(c.storedRangeErr.Offset, c.storedRangeErr.LogStart, c.storedRangeErr.HighWatermark, confirmed)
	if errors.Is(err, partition.ErrOutOfRange) {
		c.node.sim.failf("a valid offset is out of range", "node %d, group %d: %v", c.node.id, c.group, err)
	}
	return !errors.Is(err, partition.ErrOffsetUnconfirmed)
}

// restartSequencePerMille is the chance that an idle producer restarts its sequence before its next
// batch.
const restartSequencePerMille = 30

// restartSequence sometimes makes the next batch start at sequence 0 in the same epoch, as franz-go
// does after PurgeTopicsFromClient. It does so only after the epoch's first batch has left the
// deduplication window. Before that, the new batch could be mistaken for a retry.
func (p *producer) restartSequence() {
	if p.idempotent() && p.sim.faults.enabled && len(p.queue) == 0 && p.seq > batchRecordsMax*(batchesInFlightMax+1) && p.sim.chance(restartSequencePerMille) {
		p.sim.recordFault(sequenceRestarted, "producer %d restarts its sequence at %d", p.id, p.seq)
		p.seq, p.sequenceReset = 0, true
	}
}

// finishRestartedBatch checks that a batch that restarted at sequence 0 was not treated as a
// duplicate. The producer then continues in a new epoch.
func (p *producer) finishRestartedBatch(res *actors.ProposeResult) {
	if res != nil && res.Err == nil && res.Outcome.Verdict == raftcore.Duplicate {
		p.sim.failf("new records are acknowledged as a duplicate", "group %d: producer %d, offset %d", p.log.group, p.producerID, res.Outcome.Offset)
	}
	p.updateLeader(res)
	p.bumpEpoch()
}
