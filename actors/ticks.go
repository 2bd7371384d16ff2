package actors

import (
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// TickCount counts the ticks that a replica has not processed yet. The clock actor adds ticks and
// the replica takes them.
type TickCount struct {
	pendingTicks         atomic.Int32
	notifyThresholdTicks atomic.Int32 // pending ticks that trigger a notification; 0 means 1
}

// addTick counts one tick. It returns true when the count reaches notifyThresholdTicks. The caller
// must then send ticksPending to the replica.
func (t *TickCount) addTick() bool {
	return t.pendingTicks.Add(1) == max(1, t.notifyThresholdTicks.Load())
}

// isLate reports whether the replica is running late: it was notified of an earlier tick and has
// not processed that tick yet.
func (t *TickCount) isLate() bool {
	return t.pendingTicks.Load() > max(1, t.notifyThresholdTicks.Load())
}

func (t *TickCount) takePendingTicks() int { return int(t.pendingTicks.Swap(0)) }

// setNotifyThreshold sets how many ticks must accumulate before the clock actor notifies the
// replica. With 0, the first tick triggers a notification. It resets the pending tick count and
// returns the old count.
func (t *TickCount) setNotifyThreshold(ticks int32) (pendingTicks int) {
	t.notifyThresholdTicks.Store(ticks)
	// Store the new threshold first, and only then reset the tick count. The replica is notified
	// only when the count reaches the threshold exactly. In the other order, a concurrent tick
	// could push the count past the new threshold, and the replica would never be notified again.
	return t.takePendingTicks()
}

// tickDistributor forwards the node's ticks to its replicas. Ticks are counted instead of sent one
// by one, so a busy replica has at most one tick message in its mailbox.
type tickDistributor struct {
	subscribers     []*SubscribeTicks
	overloadMonitor *Backlog
}

// ClockProps returns the Props for spawning the clock actor. The caller must send the actor a
// ClockTick for every tick. If backlog is not nil, the actor records in it how many replicas
// process their ticks late.
func ClockProps(backlog *Backlog, opts ...actor.PropsOption) *actor.Props {
	return actor.PropsFromProducer(func() actor.Actor { return &tickDistributor{overloadMonitor: backlog} }, opts...)
}

// Receive implements actor.Actor.
func (c *tickDistributor) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *ClockTick:
		late := 0
		for _, t := range c.subscribers {
			if t.Ticks.addTick() {
				ctx.Send(t.PID, ticksPending{})
			} else if t.Ticks.isLate() {
				late++
			}
		}
		c.overloadMonitor.recordLateReplicas(late)
	case *SubscribeTicks:
		c.subscribers = append(c.subscribers, m)
	case *UnsubscribeTicks:
		c.subscribers = slices.DeleteFunc(c.subscribers, func(t *SubscribeTicks) bool { return t.PID.Equal(m.PID) })
	}
}
