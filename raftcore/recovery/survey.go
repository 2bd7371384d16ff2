package recovery

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrNoCluster says that a store belongs to no cluster: there is nothing to recover.
var ErrNoCluster = errors.New("the data directory does not belong to a cluster")

// machine is the state machine of any group.
type machine interface {
	Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome
	Bounds() (logStart, highWatermark raftcore.Offset)
}

// surveyor reads what a store has.
type surveyor struct {
	kv       store.KV
	limits   partition.Limits
	view     store.View
	report   Report
	meta     *metadata.State
	sure     map[raftcore.GroupID]raftcore.Offset
	machines []*coordinator.Machine // of coordinators, with their groups
	groups   []raftcore.GroupID
}

// Survey reports what a store has. limits are those that the nodes have. Nobody may write to it meanwhile, and nothing is written.
func Survey(kv store.KV, limits partition.Limits) (r *Report, err error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	self, ok, err := store.LoadNode(v)
	if err != nil {
		return nil, err
	}
	if !ok || self.Cluster == "" || self.NodeID == 0 {
		return nil, ErrNoCluster
	}
	s := &surveyor{kv: kv, limits: limits, view: v, sure: map[raftcore.GroupID]raftcore.Offset{}, report: Report{
		Format: reportFormat, Cluster: self.Cluster, Node: self.NodeID, Store: self.StoreID, Start: self.Start, Recovery: Number(self.Recovery)}}
	if err := s.survey(); err != nil {
		return nil, err
	}
	return &s.report, nil
}

func (s *surveyor) survey() error {
	marks, err := store.Marks(s.view)
	if err != nil {
		return err
	}
	for _, m := range marks {
		s.report.Damaged = append(s.report.Damaged, Replica{Group: m.Group, Replica: m.Replica})
	}
	stored, err := store.Groups(s.view)
	if err != nil {
		return err
	}
	for _, g := range stored {
		if g.Tombstone {
			continue
		}
		err := s.replica(g)
		if store.Damage(g.Group, err) != nil { // nobody has noticed yet
			s.report.Damaged = append(s.report.Damaged, Replica{Group: g.Group, Replica: g.Replica})
		} else if err != nil {
			return fmt.Errorf("inspect Raft group %d: %w", g.Group, err)
		}
	}
	s.positions()
	return nil
}

// replica notes what is left of a group, unless it was never filled.
func (s *surveyor) replica(g store.StoredGroup) error {
	log, err := store.OpenLog(s.kv, g.Group, 0)
	if err != nil {
		return err
	}
	if log.State().Applied == 0 {
		return nil
	}
	m, err := openMachine(s.view, g, s.limits)
	if err != nil {
		return err
	}
	r, err := replay(log, m)
	if err != nil {
		return err
	}
	r.Group, r.Replica = g.Group, g.Replica
	s.report.Replicas = append(s.report.Replicas, *r)
	s.sure[g.Group] = r.Sure
	switch m := m.(type) {
	case *metadata.Machine:
		s.meta = m.State()
		s.report.Metadata = metadataOf(s.meta)
	case *coordinator.Machine:
		s.machines, s.groups = append(s.machines, m), append(s.groups, g.Group)
	}
	return nil
}

func openMachine(v store.View, g store.StoredGroup, limits partition.Limits) (machine, error) {
	prefix := store.MachinePrefix(g.Group, g.Generation)
	if g.Group == raftcore.MetadataGroup {
		return metadata.Open(v, prefix)
	}
	if is, err := coordinator.Is(v, prefix); err != nil {
		return nil, err
	} else if is {
		return coordinator.Open(v, prefix)
	}
	return partition.Open(v, prefix, limits)
}

// replay applies in memory what is in a log and not applied yet, and says where that leads.
func replay(log *store.Log, m machine) (*Replica, error) {
	hard, conf, err := log.InitialState()
	if err != nil {
		return nil, err
	}
	state := log.State()
	r := &Replica{Term: hard.GetTerm(), Last: state.Applied, LastOf: state.AppliedTerm}
	r.votes(conf)
	_, r.Sure = m.Bounds()
	by, scratch := state.Version, new(store.Batch)
	err = log.Committable(func(e *raftpb.Entry) error {
		r.Last, r.LastOf = raftcore.Index(e.GetIndex()), e.GetTerm()
		if e.GetType() != raftpb.EntryNormal {
			conf = raftcore.ConfAfter(conf, e)
			r.votes(conf)
		} else if next, err := apply(m, e, by, scratch); err != nil {
			return err
		} else {
			by = next
		}
		scratch.Reset()
		if e.GetIndex() <= hard.GetCommit() {
			_, r.Sure = m.Bounds()
		}
		return nil
	})
	_, r.End = m.Bounds()
	return r, err
}

// apply does what a replica does with an entry, and returns the version by which the group goes on.
func apply(m machine, e *raftpb.Entry, by raftcore.Version, b *store.Batch) (raftcore.Version, error) {
	if len(e.GetData()) == 0 {
		return by, nil
	}
	entry, err := raftcore.DecodeEntry(e.GetData())
	if errors.Is(err, raftcore.ErrUndecodable) { // every replica passes over it
		return by, nil
	}
	if err != nil {
		return by, err
	}
	entry.Version = max(entry.Version, by)
	m.Apply(raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}, &entry, b)
	return entry.Version, nil
}

// votes notes the voters of a membership.
func (r *Replica) votes(conf *raftpb.ConfState) {
	for _, set := range [][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		if len(set) == 0 {
			continue
		}
		voters := make([]raftcore.ReplicaID, len(set))
		for i, id := range set {
			voters[i] = raftcore.ReplicaID(id)
		}
		r.Voters = append(r.Voters, voters)
	}
}

func metadataOf(s *metadata.State) *Metadata {
	m := new(Metadata)
	for _, n := range s.Nodes() {
		m.Nodes = append(m.Nodes, Node{raftcore.NodeID(n.GetNodeId()), n.GetPeerAddr(), n.GetClientAddr()})
	}
	s.Groups(func(g metadata.Group) bool {
		p := Partition{Group: g.ID, Topic: g.Topic.GetTopicId(), Name: g.Topic.GetName(), Number: g.Partition,
			Begin: metadata.FirstOffset(g.Topic, g.Partition), NextReplica: s.NextReplica(g.ID)}
		for _, r := range g.Placed() {
			p.Placed = append(p.Placed, r.ID)
		}
		m.Partitions = append(m.Partitions, p)
		return true
	})
	return m
}

// positions notes what consumer groups have committed and this node can't show to be there.
func (s *surveyor) positions() {
	if s.meta == nil {
		return
	}
	for i, m := range s.machines {
		m.Committed(func(consumers string, o *coordinatorv1.Committed) {
			g, ok := groupOf(s.meta, o)
			if sure, here := s.sure[g]; !ok || here && raftcore.Offset(o.GetOffset()) <= sure {
				return
			}
			s.report.Positions = append(s.report.Positions, Position{s.groups[i], consumers, g, raftcore.Offset(o.GetOffset()), o.GetMetadata()})
		})
	}
}

func groupOf(s *metadata.State, o *coordinatorv1.Committed) (raftcore.GroupID, bool) {
	t, ok := s.Topic(o.GetTopicId())
	if !ok || int(o.GetPartition()) >= len(t.GetPartitions()) {
		return 0, false
	}
	return raftcore.GroupID(t.GetPartitions()[o.GetPartition()].GetGroupId()), true
}
