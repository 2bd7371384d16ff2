package actors

// Time is a wall-clock time derived from the clocks of a Raft group's voters. The zero value means
// that the time is unknown.
type Time struct {
	Millis int64 // Unix time in milliseconds
	Known  bool  // a majority of the voters have reported their clocks
	Agreed bool  // the clocks of a majority are close together
	Final  bool  // all voters have reported their clocks; the estimate will not improve
}

// timeFromVoterClocks returns the wall-clock time derived from the clocks of the Raft group's
// voters. If ReplicaConfig.Time is nil, it returns this node's time.
func (m *sharedState) timeFromVoterClocks() Time {
	if m.cfg.Time == nil {
		return Time{Millis: m.cfg.Clock.NowMillis(), Known: true, Agreed: true, Final: true}
	}
	return m.cfg.Time(m.cfg.Status.Load().Voters)
}

// millisToTicks converts milliseconds to ticks, rounding up.
func (c *ReplicaConfig) millisToTicks(millis int64) int64 {
	return (millis*int64(c.MinuteTicks) + 59_999) / 60_000
}

func (c *ReplicaConfig) ticksToMillis(ticks int) int64 {
	return int64(ticks) * 60_000 / int64(c.MinuteTicks)
}
