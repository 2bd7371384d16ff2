package node

import (
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// catchUpTracker reports the progress of each replica that is added to an existing Raft group on
// this node:
//
//	learner -> caught up -> voter
//
// It tracks a replica until it is a voter. The metadata replica may remain a learner.
type catchUpTracker struct {
	report   func(stage string, g raftcore.GroupID)
	finished map[raftcore.GroupID]bool // groups whose replica is a voter
	stages   map[raftcore.GroupID]int
	// finishedTable is a routing table in which all groups are finished, or nil.
	finishedTable *dispatch.Table
}

var catchUpStages = [...]string{"", "learner", "learner -> caught up", "learner -> caught up -> voter"}

func newCatchUpTracker(report func(string, raftcore.GroupID)) *catchUpTracker {
	return &catchUpTracker{report: report, finished: map[raftcore.GroupID]bool{}, stages: map[raftcore.GroupID]int{}}
}

func (p *catchUpTracker) update(t *dispatch.Table) {
	if p.finishedTable != nil && t.SameGroups(p.finishedTable) {
		return
	}
	p.finishedTable = t
	for _, g := range t.Groups() {
		if p.finished[g] {
			continue
		}
		h, _ := t.Hosted(g)
		st := h.Board.Load()
		if st == nil || stageOf(st) < len(catchUpStages)-1 {
			p.finishedTable = nil
		}
		if st == nil {
			continue
		}
		stage := stageOf(st)
		// A replica may pass several stages between two calls.
		for p.stages[g] < stage && (stage < len(catchUpStages)-1 || p.stages[g] > 0 || h.Joined) {
			p.stages[g]++
			p.report(catchUpStages[p.stages[g]], g)
		}
		if stage == len(catchUpStages)-1 {
			p.finished[g] = true
			delete(p.stages, g)
		}
	}
}

// stageOf returns a replica's index in catchUpStages, or 0 if it is not a member yet.
func stageOf(st *actors.Status) int {
	switch {
	case slices.Contains(st.Voters, st.Node):
		return 3
	case !slices.Contains(st.Learners, st.Node):
		return 0
	case st.Leader != 0 && st.Commit > 0 && st.Applied >= st.Commit:
		return 2
	}
	return 1
}
