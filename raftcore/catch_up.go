package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Flow is the state of the leader's appends to one follower.
type Flow struct {
	Replica     ReplicaID
	Match, Next Index
	// IsOpen is true if the follower responds, and the leader knows where their logs match.
	IsOpen bool
	// IsPaused is true if the follower must acknowledge an append before it gets the next.
	IsPaused bool
}

// AppendFlows appends the flow of each follower to all, in ascending ID order. It appends nothing on
// a non-leader.
func (c *Core) AppendFlows(all []Flow) []Flow {
	if c.requireLeader() != nil {
		return all
	}

	c.rawNode.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if r := ReplicaID(id); r != c.cfg.SelfID {
			isOpen := p.State == tracker.StateReplicate && c.recentlyActive(r)
			all = append(all, Flow{r, Index(p.Match), Index(p.Next), isOpen, p.IsPaused()})
		}
	})
	return all
}

// SendAppend makes the leader send its next append to a follower whose flow is open. Call it when
// Storage can return entries for which it returned an empty result earlier.
//
// etcd/raft has no such call, so SendAppend repeats a heartbeat response of the follower. The
// response has no context and thus confirms no read.
func (c *Core) SendAppend(to ReplicaID) error {
	if err := c.requireLeader(); err != nil {
		return err
	}

	return c.rawNode.Step(newMessage(raftMessageFields{
		kind: raftpb.MsgHeartbeatResp,
		from: uint64(to),
		to:   uint64(c.cfg.SelfID),
		term: c.rawNode.BasicStatus().GetTerm(),
	}))
}
