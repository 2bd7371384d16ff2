package main

import (
	"errors"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// This file checks the two decisions of partition/responses.go, used as the listeners use them.

// rangeCheck is a read at an offset that a client has been given, beyond a replica's stored log.
type rangeCheck struct {
	node   *node
	life   int
	group  raftcore.GroupID
	stored partition.OutOfRangeError
}

// checkRange decides on such a read. If that takes a confirmed high watermark, it asks a replica that may be the leader.
func (rc *recordChecker) checkRange(n *node, g raftcore.GroupID, stored *partition.OutOfRangeError) {
	c := &rangeCheck{n, n.life, g, *stored}
	if s := n.status(g); c.decide(partition.Unconfirmed) || s == nil || s.Role != raftcore.Leader {
		return
	}
	n.open[c] = true
	n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.ReadEnd{Reply: c}})
}

// ReadEnd is part of actors.ReadEndReply.
func (c *rangeCheck) ReadEnd(_, high raftcore.Offset, _ uint64, err error) {
	if !c.node.alive(c.life) {
		return
	}
	if delete(c.node.open, c); err == nil {
		c.node.w.fire(offsetConfirmed, "")
		c.decide(high)
	}
}

// decide reports whether the decision is final.
func (c *rangeCheck) decide(confirmed raftcore.Offset) bool {
	err := partition.CheckOffset(c.stored.Offset, c.stored.LogStart, c.stored.HighWatermark, confirmed)
	if errors.Is(err, partition.ErrOutOfRange) {
		c.node.w.violate("a valid offset is out of range", "node %d, group %d: %v", c.node.id, c.group, err)
	}
	return !errors.Is(err, partition.ErrUnconfirmed)
}

// restartMille is the chance that an idle producer restarts its sequence before its next batch.
const restartMille = 30

// restartSequence sometimes makes the next batch start at sequence 0 in the same epoch, as franz-go
// does after PurgeTopicsFromClient. It waits until the partition has forgotten the epoch's first
// batch: before that, a new batch of the same size is indistinguishable from a retry.
func (p *producer) restartSequence() {
	if p.idempotent() && p.w.faults.faulty && len(p.queue) == 0 && p.seq > recordsMax*(inFlightMax+1) && p.w.chance(restartMille) {
		p.w.fire(sequenceRestarted, "producer %d restarts its sequence at %d", p.id, p.seq)
		p.seq, p.restarted = 0, true
	}
}

// restartEnded continues in a new epoch, whatever became of the batch.
func (p *producer) restartEnded(res *actors.ProposeResult) {
	if res != nil && res.Err == nil && res.Outcome.Verdict == raftcore.Duplicate {
		p.w.violate("new records are acknowledged as a duplicate", "group %d: producer %d, offset %d", p.log.group, p.pid, res.Outcome.Offset)
	}
	p.leaderFrom(res)
	p.rebirth()
}
