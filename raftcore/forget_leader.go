package raftcore

// ForgetLeader makes a follower drop its current leader, so that it grants pre-votes without
// waiting for an election timeout. Call it when there is direct evidence that the leader is down.
// Term and vote are unchanged. If the leader is in fact alive, the follower recognizes it again at
// the next heartbeat.
func (c *Core) ForgetLeader() error {
	if c.quarantinedForLogLoss {
		return ErrReplicaQuarantined
	}
	return c.rawNode.ForgetLeader()
}
