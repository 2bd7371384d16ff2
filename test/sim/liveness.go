package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// livenessChecker reports what keeps the cluster from being idle, converged or quiesced.
type livenessChecker struct{ w *world }

func (lc *livenessChecker) registered() bool {
	for _, n := range lc.w.nodes {
		for id := range lc.w.nodes {
			if _, ok := n.core.Table().Meta.Node(raftcore.NodeID(id + 1)); !ok {
				return false
			}
		}
	}
	return true
}

func (lc *livenessChecker) led(r *topicRequest) bool {
	for _, l := range r.ledgers {
		if lc.w.leaderOf(l.group) == nil {
			return false
		}
	}
	return true
}

func (lc *livenessChecker) idle() bool { return lc.pending() == "" }

// pending says what has not ended yet.
func (lc *livenessChecker) pending() string {
	w := lc.w
	for _, p := range slices.Concat(w.clients.producers, w.passing.programs) {
		if len(p.queue) > 0 {
			return fmt.Sprintf("producer %d waits for %d batches in group %d, leader %d", p.id, len(p.queue), p.log.group, p.leader)
		}
	}
	for _, n := range w.nodes {
		if len(n.open) > 0 && n != w.away {
			return fmt.Sprintf("node %d has %d requests that do not end", n.id, len(n.open))
		}
	}
	for _, r := range w.topics.requests {
		if r.topic == 0 {
			return fmt.Sprintf("topic %s is not created", r.create.GetName())
		}
		if r.away {
			return fmt.Sprintf("topic %d, %s, is not taken back", r.topic, r.create.GetName())
		}
		if r.deleting && !r.deleted {
			return fmt.Sprintf("topic %d, %s, is not deleted", r.topic, r.create.GetName())
		}
	}
	for _, g := range w.groups() {
		if w.leaderOf(g) == nil {
			return lc.leaderless(g)
		}
	}
	return ""
}

// leaderless says what each replica of a group without a leader shows.
func (lc *livenessChecker) leaderless(g raftcore.GroupID) string {
	var all []string
	for _, n := range lc.w.nodes {
		if s := n.status(g); s != nil {
			all = append(all, fmt.Sprintf("node %d: %v in term %d, log %d-%d, commit %d, voters %v, outgoing %v", n.id, s.Role, s.Term, s.FirstIndex, s.Last, s.Commit, s.Voters, s.OutgoingIDs))
		}
	}
	return fmt.Sprintf("group %d has no leader: %s", g, strings.Join(all, "; "))
}

// unlike says which replicas differ, or lag.
func (lc *livenessChecker) unlike() string {
	w := lc.w
	for _, g := range w.groups() {
		l := w.leaderOf(g)
		if l == nil {
			return lc.leaderless(g)
		}
		want := l.status(g)
		for _, id := range slices.Concat(want.Voters, want.Learners) {
			if w.node(id) == nil {
				return fmt.Sprintf("node %d was admitted and has not heard of it", id)
			}
			s := w.node(id).status(g)
			if s == nil || s.Applied != want.Last || want.Applied != want.Last {
				return fmt.Sprintf("group %d: node %d has applied %v of %d; the leader shows %+v", g, id, s, want.Last, want)
			}
			if stored := w.node(id).stored(g); stored != want.Last {
				return fmt.Sprintf("group %d: node %d has stored what it applied up to %d of %d", g, id, stored, want.Last)
			}
		}
		if unheard := lc.unheard(g, l, want.Term); unheard != "" {
			return unheard
		}
	}
	return ""
}

// unheard says which member of the cluster does not know who leads a group, whether it has a replica or not.
func (lc *livenessChecker) unheard(g raftcore.GroupID, l *node, term uint64) string {
	for _, member := range l.core.Table().Meta.Nodes() {
		n := lc.w.node(raftcore.NodeID(member.GetNodeId()))
		if n == nil || !n.up {
			continue
		}
		if known := n.core.Leader(g); known != (dispatch.Leader{Node: raftcore.NodeID(l.id), Term: term}) {
			return fmt.Sprintf("group %d: node %d takes node %d for its leader in term %d, and node %d leads in term %d", g, n.id, known.Node, known.Term, l.id, term)
		}
	}
	return ""
}

// stored is how far what a node has applied is in its store.
func (n *node) stored(g raftcore.GroupID) raftcore.Index {
	v, err := n.mem.View()
	if err != nil {
		return 0
	}
	defer v.Close()
	s, err := store.Inspect(v, g)
	if errors.Is(err, store.ErrTombstone) && n.w.rotting.rottenAt(n, g) {
		return 0
	}
	if err != nil {
		n.w.violate("the store can't be read", "node %d, group %d: %v", n.id, g, err)
	}
	return s.Applied
}

// unsettled says which group is on its way, or where something is left of a replica that was to be deleted.
func (lc *livenessChecker) unsettled() string {
	w := lc.w
	l := w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}
	if left := w.rotting.corruptionLeft(); left != "" {
		return left
	}
	meta := l.core.Table().Meta
	if n := len(meta.Deleted()); n > 0 {
		return fmt.Sprintf("%d deleted topics wait", n)
	}
	for _, n := range w.nodes {
		id := raftcore.NodeID(n.id)
		if orders := meta.Removals(id); len(orders) > 0 {
			return fmt.Sprintf("node %d has not confirmed the deletion of %v", n.id, orders)
		}
		for _, g := range n.core.Table().Groups() {
			if g == raftcore.MetadataGroup {
				continue
			}
			if p, ok := meta.Group(g); !ok || !slices.ContainsFunc(p.Current, func(m metadata.Member) bool { return m.Node == id }) {
				return fmt.Sprintf("node %d has a replica of group %d still", n.id, g)
			}
		}
		if left := n.leftOver(); left != "" {
			return left
		}
	}
	for _, g := range w.groups()[1:] {
		if t, open := meta.Target(g); open {
			return fmt.Sprintf("group %d is on its way to %v", g, t)
		}
		if misplaced(meta, g) {
			return fmt.Sprintf("group %d has not the number of replicas that its topic is to have", g)
		}
		if few := lc.fewer(meta, g); few != "" {
			return few
		}
	}
	return ""
}

// fewer says of which group there are not the copies that the metadata show, or not as many as somebody has asked for.
func (lc *livenessChecker) fewer(meta *metadata.State, g raftcore.GroupID) string {
	l, asked := lc.w.leaderOf(g), 0
	if l == nil {
		return lc.leaderless(g)
	}
	if p := lc.w.records.logs[g]; p != nil {
		asked = p.copies
	}
	placed, ok := meta.Group(g)
	var nodes []raftcore.NodeID
	for _, m := range placed.Current {
		nodes = append(nodes, m.Node)
	}
	slices.Sort(nodes)
	if voters := l.status(g).Voters; !ok || !slices.Equal(nodes, voters) || len(voters) < asked {
		return fmt.Sprintf("group %d has copies on %v, its metadata say %v, asked for were %d", g, voters, nodes, asked)
	}
	return ""
}

// misplaced says whether a group has another number of replicas than it should have.
func misplaced(meta *metadata.State, g raftcore.GroupID) bool {
	p, ok := meta.Group(g)
	return ok && p.Copies() != len(p.Current)
}

// leftOver says of which deleted replica there are data on the disk.
func (n *node) leftOver() (left string) {
	v, err := n.mem.View()
	if err != nil {
		return err.Error()
	}
	defer v.Close()
	groups, err := store.Groups(v)
	if err != nil {
		return err.Error()
	}
	for _, g := range groups {
		if !g.Tombstone {
			continue
		}
		lo, hi := store.MachinePrefix(g.Group, 0), store.MachinePrefix(g.Group+1, 0)
		prefix := len(lo) - 9 // without generation and kind
		err = v.Scan(lo[:prefix], hi[:prefix], false, func(_, _ []byte) bool {
			left = fmt.Sprintf("node %d has data of the deleted replica %d of group %d", n.id, g.Replica, g.Group)
			return false
		})
		if err != nil {
			return err.Error()
		}
	}
	return left
}

// settleMax is how long the group that takes longest may need to reach its target, after everybody has healed.
const settleMax = 120 * time.Second

// quietWithout says that the leaders of all partitions are quiet, though a member may be away.
func (lc *livenessChecker) quietWithout() bool {
	return !slices.ContainsFunc(lc.w.groups()[1:], func(g raftcore.GroupID) bool {
		l := lc.w.leaderOf(g)
		return l == nil || !l.status(g).Quiet
	})
}

// awake says which replica of a partition is not quiet.
func (lc *livenessChecker) awake() string {
	for _, g := range lc.w.groups() {
		if g == raftcore.MetadataGroup {
			continue
		}
		l := lc.w.leaderOf(g)
		if l == nil {
			return lc.leaderless(g)
		}
		for _, id := range l.status(g).Voters {
			if s := lc.w.node(id).status(g); s == nil || !s.Quiet {
				return fmt.Sprintf("group %d, led by node %d: node %d shows %+v", g, l.id, id, s)
			}
		}
		if s := l.status(g); s.UnderReplicated() { // what it shows stays, for as long as it is quiet
			return fmt.Sprintf("group %d is quiet, and node %d, which leads it, shows a member as away: %+v", g, l.id, s.Progress)
		}
	}
	return ""
}

// settles waits for the end of all that is pending, for calmMax. The time does not count in which a quorum is none yet: its members are
// there, and one of them still gets a copy of the log, in small chunks, without which the others are no majority.
func (lc *livenessChecker) settles() bool {
	w := lc.w
	end := w.loop.now + healingMax
	for left := calmMax; left > 0 && w.loop.now < end && w.broken == nil; {
		if w.loop.await(awaitStep, lc.idle) {
			return true
		}
		if !slices.ContainsFunc(w.groups(), lc.copying) {
			left -= awaitStep
		}
	}
	return false
}

// copying says that a group's leader can commit nothing before a snapshot has arrived.
func (lc *livenessChecker) copying(g raftcore.GroupID) bool {
	l := lc.w.leaderOf(g)
	if l == nil {
		return false
	}
	leads, follow, need := l.status(g), 0, 0
	for _, v := range leads.Voters {
		n := lc.w.node(v)
		if n == nil || n == lc.w.away || n.status(g) == nil {
			continue
		}
		if min(n.status(g).Last, known(leads, v))+1 < leads.FirstIndex {
			need++
		} else {
			follow++
		}
	}
	most := len(leads.Voters)/2 + 1
	return follow < most && follow+need >= most
}

// known is how much of the log a leader knows to be on a node. Acknowledgements that were lost may have said more: it sends a copy all the
// same when its own log begins after that.
func known(leads *actors.Status, id raftcore.NodeID) raftcore.Index {
	i := slices.IndexFunc(leads.Progress, func(p raftcore.Progress) bool { return p.Node == id })
	if i < 0 {
		return leads.Last
	}
	return leads.Progress[i].Match
}
