package main

import (
	"errors"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// laggingReplicaReadCheck tracks a read from a lagging replica, at a valid offset that the replica
// has not stored yet. The read must not fail as out of range.
type laggingReplicaReadCheck struct {
	node         *node
	incarnation  int
	group        raftcore.GroupID
	errFromStore partition.OutOfRangeError
}

// checkValidOffsetAccepted checks that node n does not reject a valid offset as out of range just
// because its own log lags. stored is the out-of-range error from reading n's local log.
//
// The node may be unable to decide without a high watermark that a quorum has confirmed. If n is
// the leader, the check then requests that high watermark from n and runs again.
func (rc *recordChecker) checkValidOffsetAccepted(n *node, g raftcore.GroupID, stored *partition.OutOfRangeError) {
	c := &laggingReplicaReadCheck{n, n.incarnation, g, *stored}
	s := n.status(g)
	if c.checkAgainstHighWatermark(partition.UnconfirmedHighWatermark) || s == nil || s.Role != raftcore.Leader {
		return
	}
	n.pendingRequests[c] = true
	n.routerCore.Dispatch(dispatch.Routed{Group: g, Msg: &actors.ReadEndOffset{Reply: c}})
}

// OnEndOffset implements actors.EndOffsetReply.
func (c *laggingReplicaReadCheck) OnEndOffset(_, high raftcore.Offset, _ uint64, err error) {
	if !c.node.stillRunning(c.incarnation) {
		return
	}
	delete(c.node.pendingRequests, c)
	if err == nil {
		c.node.sim.recordFault(offsetConfirmedByQuorum, "")
		c.checkAgainstHighWatermark(high)
	}
}

// checkAgainstHighWatermark fails the simulation if the node would reject the read's offset as out
// of range. That offset is known to be valid.
//
// confirmed is the high watermark that a quorum has confirmed, or
// partition.UnconfirmedHighWatermark if there is none. The result reports whether the node could
// decide. If it is false, the node needs a confirmed high watermark.
func (c *laggingReplicaReadCheck) checkAgainstHighWatermark(confirmed raftcore.Offset) bool {
	err := partition.CheckFetchOffset(c.errFromStore.Offset, c.errFromStore.LogStart,
		c.errFromStore.HighWatermark, confirmed)
	if errors.Is(err, partition.ErrOutOfRange) {
		c.node.sim.failf("a valid offset is out of range", "node %d, group %d: %v", c.node.id, c.group, err)
	}
	return !errors.Is(err, partition.ErrOffsetUnconfirmed)
}
