package controller

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// imbalanceWaitMinutes is how long an imbalance of leaders is tolerated. A node that has become fit
// catches up without that wait, for just as long.
const imbalanceWaitMinutes = 3

// leaderTimers keeps the times that leadership.Plan depends on.
type leaderTimers struct {
	nowTicks, waitTicks int

	fitNodes         []raftcore.NodeID
	catchUpUntilTick int

	// topicDueTicks and totalsDueTick hold when each current imbalance has lasted for waitTicks.
	topicDueTicks map[uint64]int
	totalsDueTick int // 0 if the totals are even

	// Raft groups from firstYoungGroup on do not count in the totals, so that short-lived topics move
	// no leader. At agingTick, those below nextFirstYoungGroup start to count.
	firstYoungGroup, nextFirstYoungGroup raftcore.GroupID
	agingTick                            int
}

// observe advances the time. nextGroup is the ID that the next Raft group will get.
func (t *leaderTimers) observe(
	nowTicks int, nodes leadership.Nodes, nextGroup raftcore.GroupID, areReplicasMoving bool,
) {
	t.nowTicks = nowTicks

	var fit []raftcore.NodeID
	for _, n := range nodes {
		if n.Condition == leadership.Fit {
			fit = append(fit, n.ID)
		}
	}

	isNew := func(n raftcore.NodeID) bool { return !slices.Contains(t.fitNodes, n) }
	if areReplicasMoving || slices.ContainsFunc(fit, isNew) {
		t.catchUpUntilTick = nowTicks + t.waitTicks
		t.nextFirstYoungGroup, t.agingTick = nextGroup, nowTicks
	}
	t.fitNodes = fit

	if nowTicks >= t.agingTick {
		t.firstYoungGroup, t.nextFirstYoungGroup = t.nextFirstYoungGroup, nextGroup
		t.agingTick = nowTicks + t.waitTicks
	}
}

func (t *leaderTimers) isCatchingUp() bool { return t.nowTicks < t.catchUpUntilTick }

// countsInTotals excludes the coordinators, whose topic has ID 0. They are balanced only among themselves.
func (t *leaderTimers) countsInTotals(topic *leadership.Topic, g *leadership.Group) bool {
	return topic.ID != 0 && g.ID < t.firstYoungGroup
}

func (t *leaderTimers) hasTopicWaited(id uint64) bool {
	due, isUneven := t.topicDueTicks[id]
	return isUneven && t.nowTicks >= due
}

func (t *leaderTimers) haveTotalsWaited() bool {
	return t.totalsDueTick != 0 && t.nowTicks >= t.totalsDueTick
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
}

// dueTick returns when an imbalance that begins now may be corrected. One that is found while a node
// catches up stays due afterward.
func (t *leaderTimers) dueTick() int {
	if t.isCatchingUp() {
		return t.nowTicks
	}
	return t.nowTicks + t.waitTicks
}
