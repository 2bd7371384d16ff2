package actors

import (
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// TickCount counts the ticks that a replica has not processed yet. The clock actor adds ticks and
// the replica takes them.
type TickCount struct {
	pendingTicks     atomic.Int32
	notifyAfterTicks atomic.Int32 // ticks to accumulate before notifying; 0 notifies on the first
}

// add counts one tick and reports whether the replica must be notified, which is when the count
// reaches notifyAfterTicks.
func (t *TickCount) add() bool { return t.pendingTicks.Add(1) == max(1, t.notifyAfterTicks.Load()) }

func (t *TickCount) take() int { return int(t.pendingTicks.Swap(0)) }

// setNotifyAfter delays the next notification until the given number of ticks has accumulated, or
// restores immediate notification if it is 0. It takes and returns the pending ticks.
func (t *TickCount) setNotifyAfter(ticks int32) (passed int) {
	t.notifyAfterTicks.Store(ticks)
	// Reset the count only after storing notifyAfterTicks. A tick added in between triggers no
	// notification, and would suppress later ones if it stayed in the count.
	return t.take()
}

// tickDistributor forwards the node's ticks to its replicas. Ticks are counted instead of sent one
// by one, so a busy replica has at most one tick message in its mailbox.
type tickDistributor struct{ trackedReplicas []*StartTicks }

// ClockProps returns the Props for spawning the clock actor. The caller must send it ClockTick.
func ClockProps(opts ...actor.PropsOption) *actor.Props {
	return actor.PropsFromProducer(func() actor.Actor { return &tickDistributor{} }, opts...)
}

// Receive implements actor.Actor.
func (c *tickDistributor) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *ClockTick:
		for _, t := range c.trackedReplicas {
			if t.Ticks.add() {
				ctx.Send(t.PID, ticksPending{})
			}
		}
	case *StartTicks:
		c.trackedReplicas = append(c.trackedReplicas, m)
	case *StopTicks:
		c.trackedReplicas = slices.DeleteFunc(c.trackedReplicas, func(t *StartTicks) bool { return t.PID.Equal(m.PID) })
	}
}

// Time is the wall-clock time according to a group's voters. The zero value means unknown.
type Time struct {
	Millis int64 // Unix time in milliseconds
	Known  bool  // a majority of the voters have reported their clocks
	Agreed bool  // the clocks of a majority are close together
	Final  bool  // all voters have reported, so waiting longer does not help
}

// voterTime returns the time according to the group's voters, or this node's time if
// ReplicaConfig.Time is nil.
func (m *sharedState) voterTime() Time {
	if m.cfg.Time == nil {
		return Time{Millis: m.cfg.Clock.NowMillis(), Known: true, Agreed: true, Final: true}
	}
	return m.cfg.Time(m.cfg.Board.Load().Voters)
}

// millisToTicks converts milliseconds to ticks, rounding up.
func (m *sharedState) millisToTicks(millis int64) int64 {
	return (millis*int64(m.cfg.MinuteTicks) + 59_999) / 60_000
}
