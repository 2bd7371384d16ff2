package controller

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// votersPlan keeps the metadata group's votes on nodes that live.
type votersPlan struct {
	*survey
}

// metadataVoters records who votes in the metadata group, and keeps that on nodes that live.
func (v *votersPlan) metadataVoters() {
	st := v.c.w.Metadata
	t, ok := v.meta.Target(raftcore.MetadataGroup)
	if !ok {
		if !st.Joint {
			v.setTarget(raftcore.MetadataGroup, st.Voters, false)
		}
		return
	}
	now := t.Nodes()
	next := v.votersFor(now)
	if sameSet(now, next) || len(next) < len(now) && len(next) < 3 && v.mayStillVote(now) {
		return
	}
	// One change after the other, unless what is under way is not wanted any more.
	if settled := sameSet(now, st.Voters) && !st.Joint; settled || slices.ContainsFunc(now, v.mayNotVote) {
		v.setTarget(raftcore.MetadataGroup, next, false)
	}
}

// votersFor returns who should vote instead of now:
//
//   - a draining voter leaves, replaced if there is somebody to replace it. If not, and fewer than three would be left, it
//     stays until its replicas have gone: a drain that has nowhere to go costs no votes;
//   - a voter that has been dead for too long leaves if there is somebody to replace it;
//   - there are more of them, an odd number up to five, as there are more nodes.
//
// A voter that is only silent for a while stays: it has the data. Two are left rather than one, which would be
// the only one with the data.
func (v *votersPlan) votersFor(now []raftcore.NodeID) []raftcore.NodeID {
	keep := slices.DeleteFunc(slices.Clone(now), v.mayNotVote)
	spare := v.spareVoters(now)
	all := len(keep) + len(spare)
	want := oddUpTo(all, metadata.MetadataVotersMax)
	if all < 3 {
		want = min(all, len(now))
	}
	for len(keep) < want && len(spare) > 0 {
		keep, spare = append(keep, spare[0]), spare[1:]
	}
	least := len(now)
	if slices.ContainsFunc(now, v.draining) {
		least = min(least, 2)
	}
	for _, n := range now { // dead, and nobody can replace it
		if len(keep) < least && !slices.Contains(keep, n) && !v.draining(n) {
			keep = append(keep, n)
		}
	}
	for _, n := range now { // p.load has the replicas that are not on their way to somewhere else
		if len(keep) < min(3, len(now)) && !slices.Contains(keep, n) && v.load[n] > 0 {
			keep = append(keep, n)
		}
	}
	if len(keep) > 3 {
		keep = v.trim(keep, oddUpTo(len(keep), metadata.MetadataVotersMax))
	}
	if len(keep) == 0 {
		return now
	}
	return keep
}

// mayNotVote says that a voter is being drained or has been dead for too long.
func (v *votersPlan) mayNotVote(n raftcore.NodeID) bool {
	after := v.c.cfg.ReplaceAfterTicks
	return v.draining(n) || after > 0 && n != v.c.cfg.Node && v.c.w.Silence[n] >= after
}

// replacementPatience is how many election timeouts a drained voter stays for a node that could vote instead and is silent.
const replacementPatience = 10

// mayStillVote says that there is a node that could vote and has not been silent for long: it may be restarting. Two voters
// instead of three would have to do without it, and two that miss one of them can't be helped any more.
func (v *votersPlan) mayStillVote(now []raftcore.NodeID) bool {
	return slices.ContainsFunc(v.meta.Nodes(), func(n *metav1.Node) bool {
		id := raftcore.NodeID(n.GetNodeId())
		return !slices.Contains(now, id) && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && v.c.w.Silence[id] < replacementPatience*v.c.cfg.ElectionTicks
	})
}

// spareVoters returns the nodes that could vote and don't, those in racks without a voter first.
func (v *votersPlan) spareVoters(now []raftcore.NodeID) (spare []raftcore.NodeID) {
	racks := map[string]int{}
	for _, n := range now {
		if !v.mayNotVote(n) {
			racks[v.rack(n)]++
		}
	}
	for _, n := range v.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if !slices.Contains(now, id) && v.c.alive(id) && v.c.fresh(id) != nil && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			spare = append(spare, id)
		}
	}
	slices.SortStableFunc(spare, func(a, b raftcore.NodeID) int {
		return cmp.Or(cmp.Compare(racks[v.rack(a)], racks[v.rack(b)]), cmp.Compare(a, b))
	})
	return spare
}

// trim lets voters go until want are left: silent ones first, then those with the highest ids, this node last.
func (v *votersPlan) trim(voters []raftcore.NodeID, want int) []raftcore.NodeID {
	rank := func(n raftcore.NodeID) int {
		switch {
		case n == v.c.cfg.Node:
			return 0
		case v.c.alive(n):
			return 1
		}
		return 2
	}
	slices.SortFunc(voters, func(a, b raftcore.NodeID) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
	voters = voters[:want]
	slices.Sort(voters)
	return voters
}

// oddUpTo returns the largest odd number up to both; 1 at least.
func oddUpTo(n, most int) int {
	n = max(1, min(n, most))
	return n - 1 + n%2
}

func sameSet(a, b []raftcore.NodeID) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
