package controller

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// imbalanceWaitMinutes is how long an imbalance of leaders is tolerated. A node that has become fit
// gets its share without that wait, for just as long.
const imbalanceWaitMinutes = 3

// trafficWaitMinutes is how long uneven traffic is tolerated. It adds to the time that a trafficMeter
// takes to accept a new rate.
const trafficWaitMinutes = 1

// leaderTimers keeps the times that leadership.Plan depends on.
type leaderTimers struct {
	nowTicks, waitTicks, trafficWaitTicks int

	fitNodes            []raftcore.NodeID
	intolerantUntilTick int

	// topicDueTicks and totalsDueTick hold when each current imbalance has lasted for waitTicks.
	topicDueTicks map[uint64]int
	totalsDueTick int // 0 if the totals are even
	// trafficDueTick is when the traffic has been uneven for trafficWaitTicks, or 0 if it is even.
	trafficDueTick int

	// Raft groups from firstYoungGroup on do not count in the totals, so that short-lived topics move
	// no leader and no replica. At agingTick, those below nextFirstYoungGroup start to count.
	firstYoungGroup, nextFirstYoungGroup raftcore.GroupID
	agingTick                            int
}

// observe advances the time. nextGroup is the ID that the next Raft group will get. areNodesFilling is
// true while replicas move because the nodes have changed.
func (t *leaderTimers) observe(
	nowTicks int, nodes leadership.Nodes, nextGroup raftcore.GroupID, areNodesFilling bool,
) {
	t.nowTicks = nowTicks

	var fit []raftcore.NodeID
	for _, n := range nodes {
		if n.Condition == leadership.Fit {
			fit = append(fit, n.ID)
		}
	}

	hasNewNode := slices.ContainsFunc(fit, func(n raftcore.NodeID) bool { return !slices.Contains(t.fitNodes, n) })
	if hasNewNode || areNodesFilling {
		t.intolerantUntilTick = nowTicks + t.waitTicks
	}
	if hasNewNode {
		t.nextFirstYoungGroup, t.agingTick = nextGroup, nowTicks
	}
	t.fitNodes = fit

	if nowTicks >= t.agingTick {
		t.firstYoungGroup, t.nextFirstYoungGroup = t.nextFirstYoungGroup, nextGroup
		t.agingTick = nowTicks + t.waitTicks
	}
}

func (t *leaderTimers) skipsTolerance() bool { return t.nowTicks < t.intolerantUntilTick }

// countsInTotals excludes the coordinators, whose topic has ID 0. They are balanced only among themselves.
func (t *leaderTimers) countsInTotals(topic *leadership.Topic, g *leadership.Group) bool {
	return topic.ID != 0 && !t.isYoung(g.ID)
}

// isYoung is false until the first observation.
func (t *leaderTimers) isYoung(g raftcore.GroupID) bool {
	return t.firstYoungGroup != 0 && g >= t.firstYoungGroup
}

func (t *leaderTimers) hasTopicWaited(id uint64) bool {
	due, isUneven := t.topicDueTicks[id]
	return isUneven && t.nowTicks >= due
}

func (t *leaderTimers) haveTotalsWaited() bool {
	return t.totalsDueTick != 0 && t.nowTicks >= t.totalsDueTick
}

func (t *leaderTimers) hasTrafficWaited() bool {
	return t.skipsTolerance() || t.trafficDueTick != 0 && t.nowTicks >= t.trafficDueTick
}

func (t *leaderTimers) recordImbalances(r leadership.Result) {
	before := t.topicDueTicks
	t.topicDueTicks = make(map[uint64]int, len(r.UnevenTopics))
	for _, id := range r.UnevenTopics {
		t.topicDueTicks[id] = cmp.Or(before[id], t.dueTick())
	}

	switch {
	case r.HasUnevenTotals:
		t.totalsDueTick = cmp.Or(t.totalsDueTick, t.dueTick())
	case len(r.Transfers) == 0: // a plan with other transfers does not examine the totals
		t.totalsDueTick = 0
	}

	switch {
	case len(r.Proposed) > 0:
		t.trafficDueTick = cmp.Or(t.trafficDueTick, t.nowTicks+t.trafficWaitTicks)
	case len(r.Transfers) == 0:
		t.trafficDueTick = 0
	}
}

// dueTick returns when an imbalance that begins now may be corrected. One that is found during
// skipsTolerance stays due afterward.
func (t *leaderTimers) dueTick() int {
	if t.skipsTolerance() {
		return t.nowTicks
	}
	return t.nowTicks + t.waitTicks
}
