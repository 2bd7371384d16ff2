package recovery

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrNoCluster means that the store does not belong to a cluster, so there is nothing to recover.
var ErrNoCluster = errors.New("the data directory does not belong to a cluster")

// stateMachine is the interface common to the partition, coordinator and metadata state machines.
type stateMachine interface {
	Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome
	Bounds() (logStart, highWatermark raftcore.Offset)
}

// reportBuilder holds the working state of BuildReport.
type reportBuilder struct {
	kv                  store.KV
	limits              partition.Limits
	view                store.View
	report              Report
	clusterMetadata     *metadata.State
	committedEndByGroup map[raftcore.GroupID]raftcore.Offset
	// coordinators[i] has Raft group ID coordinatorRaftGroupIDs[i].
	coordinators            []*coordinator.StateMachine
	coordinatorRaftGroupIDs []raftcore.GroupID
}

// BuildReport reads a node's store and returns its recovery report. limits must equal the partition
// limits of the running nodes. BuildReport writes nothing, and the store must not be modified while
// it runs.
func BuildReport(kv store.KV, limits partition.Limits) (r *Report, err error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	self, ok, err := store.LoadNodeRecord(v)
	if err != nil {
		return nil, err
	}
	if !ok || self.Cluster == "" || self.NodeID == 0 {
		return nil, ErrNoCluster
	}

	s := &reportBuilder{
		kv:                  kv,
		limits:              limits,
		view:                v,
		committedEndByGroup: map[raftcore.GroupID]raftcore.Offset{},
		report: Report{
			FormatVersion:  reportFormatVersion,
			BuildVersion:   raftcore.LatestSupportedVersion,
			ClusterID:      self.Cluster,
			Node:           self.NodeID,
			StoreID:        self.StoreID,
			NodeStartCount: self.Start,
			RecoveryNumber: RecoveryNumber(self.Recovery),
		},
	}

	if err := s.build(); err != nil {
		return nil, err
	}
	return &s.report, nil
}

func (s *reportBuilder) build() error {
	s.report.Transactions = newTransactionReport()

	marks, err := store.LoadCorruptMarks(s.view)
	if err != nil {
		return err
	}

	for _, m := range marks {
		s.report.CorruptReplicas = append(s.report.CorruptReplicas, Replica{Group: m.Group, ReplicaID: m.Replica})
	}

	stored, err := store.LoadReplicas(s.view)
	if err != nil {
		return err
	}

	for _, g := range stored {
		if g.IsTombstone {
			continue
		}

		err := s.addReplica(g)
		if store.AsCorruptionError(g.Group, err) != nil {
			// The replica is corrupt, but was not yet marked as such.
			s.report.CorruptReplicas = append(s.report.CorruptReplicas, Replica{Group: g.Group, ReplicaID: g.Replica})
		} else if err != nil {
			return fmt.Errorf("inspect Raft group %d: %w", g.Group, err)
		}
	}

	s.addConsumerOffsets()
	return nil
}

// addReplica adds a stored replica to the report, unless it is still waiting for its first
// snapshot.
func (s *reportBuilder) addReplica(g store.StoredReplica) error {
	log, err := store.OpenLog(s.kv, g.Group, 0)
	if err != nil {
		return err
	}
	if log.AppliedState().AppliedIndex == 0 {
		return nil
	}

	m, err := openStateMachine(s.view, g, s.limits)
	if err != nil {
		return err
	}

	r, err := replayLog(log, m)
	if err != nil {
		return err
	}

	r.Group = g.Group
	r.ReplicaID = g.Replica
	if c, ok := m.(*coordinator.StateMachine); ok {
		r.addTransactions(c.Transactions().All())
	}

	s.report.Replicas = append(s.report.Replicas, *r)
	s.report.Transactions.addReplica(g.Group, m)
	s.committedEndByGroup[g.Group] = r.CommittedEndOffset
	switch m := m.(type) {
	case *metadata.StateMachine:
		s.clusterMetadata = m.State()
		s.report.Metadata, s.report.Deleted.Partitions = summarizeMetadata(s.clusterMetadata)
	case *coordinator.StateMachine:
		s.coordinators = append(s.coordinators, m)
		s.coordinatorRaftGroupIDs = append(s.coordinatorRaftGroupIDs, g.Group)
	}

	return nil
}

func openStateMachine(v store.View, g store.StoredReplica, limits partition.Limits) (stateMachine, error) {
	prefix := store.StateMachineKeyPrefix(g.Group, g.KeyGeneration)
	if g.Group == raftcore.MetadataGroup {
		return metadata.Open(v, prefix)
	}

	if is, err := coordinator.IsCoordinator(v, prefix); err != nil {
		return nil, err
	} else if is {
		return coordinator.Open(v, prefix)
	}
	return partition.Open(v, prefix, limits)
}

// replayLog applies the log's unapplied entries to state machine m, without writing to the store.
// It returns a description of the replica for the recovery report.
func replayLog(log *store.Log, m stateMachine) (*Replica, error) {
	hard, conf, err := log.InitialState()
	if err != nil {
		return nil, err
	}

	state := log.AppliedState()
	r := &Replica{Term: hard.GetTerm(), LastIndex: state.AppliedIndex, LastTerm: state.AppliedTerm}
	r.addVoterSets(conf)
	_, r.CommittedEndOffset = m.Bounds()

	version := state.ClusterVersion
	scratch := new(store.Batch)
	err = log.EachUnappliedEntry(func(e *raftpb.Entry) error {
		r.LastIndex = raftcore.Index(e.GetIndex())
		r.LastTerm = e.GetTerm()
		if e.GetType() != raftpb.EntryNormal {
			conf = raftcore.ConfStateAfter(conf, e)
			r.addVoterSets(conf)
		} else if next, err := applyEntry(m, e, version, scratch); err != nil {
			return err
		} else {
			version = next
		}

		scratch.Reset()
		if e.GetIndex() <= hard.GetCommit() {
			_, r.CommittedEndOffset = m.Bounds()
		}
		return nil
	})

	_, r.EndOffset = m.Bounds()
	return r, err
}

// applyEntry applies one normal Raft entry to state machine m, as a running replica would. It
// returns the cluster version that the Raft group uses after the entry.
func applyEntry(m stateMachine, e *raftpb.Entry, version raftcore.Version, b *store.Batch) (raftcore.Version, error) {
	if len(e.GetData()) == 0 {
		return version, nil
	}

	entry, err := raftcore.DecodeEntry(e.GetData())
	if errors.Is(err, raftcore.ErrUndecodableEntry) { // running replicas skip such an entry too
		return version, nil
	}
	if err != nil {
		return version, err
	}

	entry.Version = max(entry.Version, version)
	m.Apply(raftcore.Position{Index: raftcore.Index(e.GetIndex()), Term: e.GetTerm()}, &entry, b)
	return entry.Version, nil
}

// addVoterSets records the incoming and outgoing voter sets of conf.
func (r *Replica) addVoterSets(conf *raftpb.ConfState) {
	for _, set := range [][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		if len(set) == 0 {
			continue
		}
		voters := make([]raftcore.ReplicaID, len(set))
		for i, id := range set {
			voters[i] = raftcore.ReplicaID(id)
		}
		r.VoterSets = append(r.VoterSets, voters)
	}
}

func (r *Replica) addTransactions(states []*coordinatorv1.TransactionalState) {
	var groups []raftcore.GroupID
	for _, t := range states {
		for _, g := range t.GetOpen().GetParticipants() {
			groups = append(groups, raftcore.GroupID(g))
		}
	}

	slices.Sort(groups)
	r.TransactionalIDCount = len(states)
	r.TransactionParticipants = slices.Compact(groups)
}

func summarizeMetadata(s *metadata.State) (m *Metadata, deleted []Partition) {
	m = new(Metadata)
	for _, n := range s.Nodes() {
		m.Nodes = append(m.Nodes, Node{raftcore.NodeID(n.GetNodeId()), n.GetPeerAddr(), n.GetClientAddr()})
	}

	for _, g := range s.AllGroups() {
		switch g.Kind {
		case metadata.KindPartition, metadata.KindCoordinator:
			m.Partitions = append(m.Partitions, summarizePartition(g))
		case metadata.KindDeletedPartition:
			deleted = append(deleted, summarizePartition(g))
		}
	}
	return m, deleted
}

func summarizePartition(g metadata.ListedGroup) Partition {
	p := Partition{
		Group:          g.ID,
		TopicID:        g.Topic.GetTopicId(),
		TopicName:      g.Topic.GetName(),
		PartitionIndex: g.Partition,
		FirstOffset:    metadata.PartitionInitialOffset(g.Topic, g.Partition),
		NextReplicaID:  g.Group.NextReplica(),
		IsFollowing:    metadata.IsFollowing(g.Topic),
		IsDeleted:      g.Kind == metadata.KindDeletedPartition,
	}

	placed := g.Placed()
	for _, r := range placed {
		// Skip replica r if its node has been assigned a newer replica of the same Raft group.
		if !slices.ContainsFunc(placed, func(o metadata.Member) bool { return o.Node == r.Node && o.ID > r.ID }) {
			p.AssignedReplicas = append(p.AssignedReplicas, r.ID)
		}
	}

	return p
}

// addConsumerOffsets adds the consumer offsets that the recovery may have to reset to the report.
// It includes offsets that are pending in an open transaction. It omits an offset if this node's
// replica of the partition has committed records up to it.
//
// The order matters, because the offsets are reset in the same order. Resetting a committed offset
// discards the pending offsets of that partition, so pending offsets must come last.
func (s *reportBuilder) addConsumerOffsets() {
	if s.clusterMetadata == nil {
		return
	}

	for i, m := range s.coordinators {
		add := func(consumers string, o *coordinatorv1.Committed, pendingFor *Producer) {
			g, ok := raftGroupOfCommittedOffset(s.clusterMetadata, o)
			if sure, here := s.committedEndByGroup[g]; !ok || here && raftcore.Offset(o.GetOffset()) <= sure {
				return
			}

			offsets := &s.report.ConsumerOffsets
			if _, isDeleted := s.clusterMetadata.DeletedTopic(o.GetTopicId()); isDeleted {
				offsets = &s.report.Deleted.ConsumerOffsets
			}
			*offsets = append(*offsets, CommittedOffset{
				s.coordinatorRaftGroupIDs[i], consumers, g, raftcore.Offset(o.GetOffset()), o.GetMetadata(), pendingFor,
				o.GetCopied(),
			})
		}

		m.ForEachCommittedOffset(func(consumers string, o *coordinatorv1.Committed) { add(consumers, o, nil) })
		m.ForEachPendingOffset(func(consumers string, o *coordinatorv1.Committed, p *coordinatorv1.ProducerIdentity) {
			add(consumers, o, &Producer{p.GetId(), p.GetEpoch()})
		})
	}
}

func raftGroupOfCommittedOffset(s *metadata.State, o *coordinatorv1.Committed) (raftcore.GroupID, bool) {
	t, ok := s.Known(o.GetTopicId())
	if !ok || int(o.GetPartition()) >= len(t.GetPartitions()) {
		return 0, false
	}
	return raftcore.GroupID(t.GetPartitions()[o.GetPartition()].GetGroupId()), true
}
