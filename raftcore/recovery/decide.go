package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/raftcore"
)

// TermStep is how far terms rise in a recovery. An epoch of Kafka's has 31 bits: that is for 2,000 of them.
const TermStep = 1 << 20

// Why reports do not go together.
var (
	// ErrReports: they are of different clusters, or of different times, or one is missing.
	ErrReports = errors.New("invalid set of recovery reports")
	// ErrNoMetadata: no disk that is left has ever had the metadata.
	ErrNoMetadata = errors.New("no surviving node has a replica of the cluster metadata")
	// ErrStranger: the node is no member by what is left of the metadata: it had joined too late, or was removed.
	ErrStranger = errors.New("cannot recover the node: the surviving metadata does not list it as a cluster member")
	// ErrTerms: there is no higher term that Kafka's clients could tell from the others.
	ErrTerms = errors.New("cannot run disaster recovery again: it would raise the Raft term above the maximum Kafka leader epoch")
)

// Plan is how the cluster goes on.
type Plan struct {
	Cluster string
	Number  Number
	Term    uint64          // of the groups that are founded anew
	Voter   raftcore.NodeID // has the metadata that count
	Left    []Node          // whose reports are there
	Lost    []Node          // that were named
	Missing []Node          // neither
	// Strangers have sent reports, and are no members by the metadata that count: their disks are of no use.
	Strangers []raftcore.NodeID
	Groups    []Decision // that need it, by id; the metadata group first
	Sound     int        // groups that are left alone
	Back      []Back     // positions that go back, by coordinator
	before    Number     // the recovery that all of them have been through
}

// Decision is what becomes of a group.
type Decision struct {
	Partition
	Node    raftcore.NodeID
	Replica raftcore.ReplicaID
	// Empty says that nothing is left of the group: it begins anew on Node.
	Empty bool
	// Damaged is a node that has a copy which has lost something, and never runs again; 0 = none. It is no use but to look for records in.
	Damaged raftcore.NodeID
	// Whole says that most of its disks are there: it loses nothing.
	Whole bool
	// Sure is the offset below which everything is surely there, End that of the next record, and Proven that below which there were
	// records for sure; 0 = nothing proves any beyond End.
	Sure, End, Proven raftcore.Offset
}

// Back is a position that goes back to where the log ends now.
type Back struct {
	Position
	Partition Partition
	To        raftcore.Offset
}

// decider works out a Plan.
type decider struct {
	reports  []*Report
	replicas map[raftcore.GroupID][]survivor
	plan     *Plan
	needs    map[raftcore.GroupID]int // where in plan.Groups
	parts    map[raftcore.GroupID]Partition
}

// survivor is a replica that is left.
type survivor struct {
	*Replica
	node raftcore.NodeID
}

// Decide works out how a cluster goes on, of which these reports are left. The nodes that are named lost never come back. As long as some
// are Missing the plan shows only what would be if they were lost too.
func Decide(reports []*Report, lost []raftcore.NodeID) (*Plan, error) {
	d := &decider{reports: slices.Clone(reports), replicas: map[raftcore.GroupID][]survivor{}, needs: map[raftcore.GroupID]int{}, parts: map[raftcore.GroupID]Partition{}}
	slices.SortFunc(d.reports, func(a, b *Report) int { return cmp.Compare(a.Node, b.Node) })
	if err := d.check(); err != nil {
		return nil, err
	}
	d.gather()
	voter := d.newest(raftcore.MetadataGroup)
	if voter == nil {
		return nil, ErrNoMetadata
	}
	d.plan = &Plan{Cluster: d.reports[0].Cluster, before: d.reports[0].Recovery, Voter: voter.node, Term: d.term()}
	if d.plan.Term > math.MaxInt32 {
		return nil, ErrTerms
	}
	meta := d.reportOf(voter.node).Metadata
	if d.leaveOut(meta); slices.Contains(d.plan.Strangers, voter.node) {
		return nil, fmt.Errorf("%w: node %d has the newest copy of the metadata, but that copy does not list the node as a cluster member", ErrStranger, voter.node)
	}
	if err := d.account(meta, lost); err != nil {
		return nil, err
	}
	d.partitions(meta)
	d.positions()
	d.metadata(voter)
	return d.plan, d.number(lost)
}

func (d *decider) check() error {
	if len(d.reports) == 0 {
		return fmt.Errorf("%w: no recovery reports were given", ErrReports)
	}
	first := d.reports[0]
	for i, r := range d.reports {
		switch {
		case r.Format != reportFormat:
			return fmt.Errorf("%w: the recovery report of node %d has format version %d, but this build supports version %d", ErrReports, r.Node, r.Format, reportFormat)
		case r.Cluster != first.Cluster:
			return fmt.Errorf("%w: node %d belongs to cluster %s, but node %d belongs to cluster %s", ErrReports, first.Node, first.Cluster, r.Node, r.Cluster)
		case r.Recovery != first.Recovery:
			return fmt.Errorf("%w: one node missed an earlier disaster recovery: node %d is at recovery number %s, but node %d is at %s. Treat the node with the lower number as lost", ErrReports, first.Node, first.Recovery, r.Node, r.Recovery)
		case i > 0 && r.Node == d.reports[i-1].Node:
			return fmt.Errorf("%w: two recovery reports were given for node %d", ErrReports, r.Node)
		}
	}
	return nil
}

func (d *decider) gather() {
	for _, r := range d.reports {
		for i := range r.Replicas {
			g := r.Replicas[i].Group
			d.replicas[g] = append(d.replicas[g], survivor{&r.Replicas[i], r.Node})
		}
	}
}

// leaveOut forgets the reports of nodes that are no members by the metadata that count.
func (d *decider) leaveOut(meta *Metadata) {
	stranger := func(r *Report) bool {
		return !slices.ContainsFunc(meta.Nodes, func(n Node) bool { return n.ID == r.Node })
	}
	for _, r := range d.reports {
		if stranger(r) {
			d.plan.Strangers = append(d.plan.Strangers, r.Node)
		}
	}
	d.reports = slices.DeleteFunc(d.reports, stranger)
	clear(d.replicas)
	d.gather()
}

func (d *decider) reportOf(n raftcore.NodeID) *Report {
	i, _ := slices.BinarySearchFunc(d.reports, n, func(r *Report, n raftcore.NodeID) int { return cmp.Compare(r.Node, n) })
	return d.reports[i]
}

// newest returns the replica of g from which it can go on; nil = none is left. Of several with the same log, groups take turns.
func (d *decider) newest(g raftcore.GroupID) *survivor {
	all := d.replicas[g]
	if len(all) == 0 {
		return nil
	}
	best := slices.MaxFunc(all, func(a, b survivor) int { return cmp.Or(cmp.Compare(a.LastOf, b.LastOf), cmp.Compare(a.Last, b.Last)) })
	same := slices.DeleteFunc(slices.Clone(all), func(s survivor) bool { return best.newer(s.Replica) })
	return &same[uint64(g)%uint64(len(same))]
}

// term is above all that can have been given out, by whomever.
func (d *decider) term() uint64 {
	top := uint64(0)
	for _, r := range d.reports {
		for _, one := range r.Replicas {
			top = max(top, one.Term, one.LastOf)
		}
	}
	return top + TermStep
}

// account finds out which nodes are left, lost and missing.
func (d *decider) account(meta *Metadata, lost []raftcore.NodeID) error {
	for _, n := range meta.Nodes {
		left := slices.ContainsFunc(d.reports, func(r *Report) bool { return r.Node == n.ID })
		named := slices.Contains(lost, n.ID)
		switch {
		case left && named:
			return fmt.Errorf("%w: node %d is listed as lost but also has a report; remove the node from --lost, or leave its recovery report out of --reports", ErrReports, n.ID)
		case left:
			d.plan.Left = append(d.plan.Left, n)
		case named:
			d.plan.Lost = append(d.plan.Lost, n)
		default:
			d.plan.Missing = append(d.plan.Missing, n)
		}
	}
	for _, id := range lost {
		if !slices.ContainsFunc(meta.Nodes, func(n Node) bool { return n.ID == id }) {
			return fmt.Errorf("%w: node %d is listed as lost but is not a member of the cluster", ErrReports, id)
		}
	}
	return nil
}

// partitions decides about all groups but the metadata's.
func (d *decider) partitions(meta *Metadata) {
	for _, p := range meta.Partitions {
		d.parts[p.Group] = p
		if d.sound(p) {
			d.plan.Sound++
			continue
		}
		d.add(p)
	}
}

// sound says whether most voters of a group are left, by each membership that may be in force. Those that were ordered deleted do not
// count: they go as soon as their node hears of it.
func (d *decider) sound(p Partition) bool {
	best := d.newest(p.Group)
	if best == nil {
		return false
	}
	for _, voters := range best.Voters {
		left := 0
		for _, s := range d.replicas[p.Group] {
			if slices.Contains(voters, s.Replica.Replica) && slices.Contains(p.Placed, s.Replica.Replica) {
				left++
			}
		}
		if left <= len(voters)/2 {
			return false
		}
	}
	return true
}

// add has a group go on from its newest replica, or begin anew; nodes take turns in that.
func (d *decider) add(p Partition) {
	next := Decision{Partition: p}
	if best := d.newest(p.Group); best != nil {
		next.Node, next.Replica, next.End = best.node, best.Replica.Replica, best.End
		for _, s := range d.replicas[p.Group] {
			next.Sure, next.Proven = max(next.Sure, min(s.Sure, best.End)), max(next.Proven, s.Sure)
		}
	} else {
		next.Empty, next.Replica, next.End = true, p.NextReplica, p.Begin
		next.Node = d.reports[uint64(p.Group)%uint64(len(d.reports))].Node
		next.Sure, next.Damaged = p.Begin, d.damaged(p.Group)
	}
	d.needs[p.Group] = len(d.plan.Groups)
	d.plan.Groups = append(d.plan.Groups, next)
}

func (d *decider) damaged(g raftcore.GroupID) raftcore.NodeID {
	for _, r := range d.reports {
		if slices.ContainsFunc(r.Damaged, func(o Replica) bool { return o.Group == g }) {
			return r.Node
		}
	}
	return 0
}

// committed are the positions of consumers in partitions that go on from less than they had, as the coordinators that go on have them.
func (d *decider) committed() (all []Position) {
	for _, r := range d.reports {
		for _, p := range r.Positions {
			if _, cut := d.needs[p.Group]; cut && d.newest(p.Coordinator).node == r.Node {
				all = append(all, p)
			}
		}
	}
	return all
}

// positions finds what consumers have committed behind the ends of logs, and who has to take it back.
func (d *decider) positions() {
	all := d.committed()
	for _, p := range all {
		g := &d.plan.Groups[d.needs[p.Group]]
		if g.Proven = max(g.Proven, p.Offset); g.Empty { // where consumers go on
			g.End = max(g.End, p.Offset)
		}
	}
	for _, p := range all {
		if g := d.plan.Groups[d.needs[p.Group]]; p.Offset > g.End || g.Empty && p.Offset != g.End {
			d.plan.Back = append(d.plan.Back, Back{p, d.parts[p.Group], g.End})
		}
	}
	slices.SortStableFunc(d.plan.Back, func(a, b Back) int { return cmp.Compare(a.Coordinator, b.Coordinator) })
	for i := range d.plan.Groups {
		if g := &d.plan.Groups[i]; g.Proven <= g.End && !g.Empty {
			g.Proven = 0
		}
	}
	for _, b := range d.plan.Back {
		if _, known := d.needs[b.Coordinator]; !known {
			d.add(d.parts[b.Coordinator])
			d.plan.Groups[d.needs[b.Coordinator]].Whole = true
			d.plan.Sound--
		}
	}
}

// metadata has the metadata group go along, if any group needs it or itself does.
func (d *decider) metadata(voter *survivor) {
	p := Partition{Group: raftcore.MetadataGroup}
	for _, s := range d.replicas[p.Group] {
		p.Placed = append(p.Placed, s.Replica.Replica)
	}
	sound := d.sound(p)
	if sound && len(d.plan.Groups) == 0 {
		d.plan.Sound++
		return
	}
	d.plan.Groups = append(d.plan.Groups, Decision{Partition: p, Node: voter.node, Replica: voter.Replica.Replica, Whole: sound})
	slices.SortFunc(d.plan.Groups, func(a, b Decision) int { return cmp.Compare(a.Group, b.Group) })
}

// number is the same on all machines that decide by the same.
func (d *decider) number(lost []raftcore.NodeID) error {
	said, err := json.Marshal(struct {
		Reports []*Report
		Lost    []raftcore.NodeID
	}{d.reports, slices.Sorted(slices.Values(lost))})
	if err != nil {
		return fmt.Errorf("encode recovery reports: %w", err)
	}
	d.plan.Number = Number((d.plan.before.Count()+1)<<digestBits | uint64(uint32(xxhash.Sum64(said))))
	return nil
}
