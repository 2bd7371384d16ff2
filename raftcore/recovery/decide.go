package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// RecoveryTermIncrement is the amount by which a disaster recovery raises Raft terms. A term is
// also a Kafka leader epoch, which has 31 bits, so a cluster can be recovered about 2,000 times.
const RecoveryTermIncrement = 1 << 20

// Errors that prevent a recovery.
var (
	// ErrInvalidReports means that the nodes' recovery reports are missing or inconsistent, for
	// example because they are from different clusters or recoveries.
	ErrInvalidReports = errors.New("invalid set of recovery reports")
	// ErrNoMetadata means that no surviving disk has a replica of the metadata Raft group.
	ErrNoMetadata = errors.New("no surviving node has a replica of the cluster metadata")
	// ErrNotMember means that a node is missing from the surviving cluster metadata. The node was
	// removed, or it joined after that copy of the metadata was written.
	ErrNotMember = errors.New("cannot recover the node: the surviving metadata does not list it as a cluster member")
	// ErrTermOverflow means that the raised term would not fit in a Kafka leader epoch.
	ErrTermOverflow = errors.New(
		"cannot run disaster recovery again: it would raise the Raft term above the maximum Kafka leader epoch")
)

// Plan describes how to recover a cluster. Every surviving node computes the same Plan.
type Plan struct {
	ClusterID      string
	RecoveryNumber RecoveryNumber
	NewTerm        uint64 // new term of the recovered Raft groups
	// Node that becomes the only voter of the metadata Raft group.
	SoleMetadataVoter  raftcore.NodeID
	SurvivingNodes     []Node // surviving nodes: those that supplied a recovery report
	DeclaredLostNodes  []Node // nodes that the operator declared lost
	NodesWithoutReport []Node // nodes that have no report and were not declared lost
	// NonMemberNodes lists the nodes that supplied a recovery report but are not cluster members in
	// the newest surviving metadata. The recovery ignores their disks.
	NonMemberNodes       []raftcore.NodeID
	GroupRecoveries      []GroupRecovery // Raft groups to recover, sorted by ID (metadata group first)
	HealthyGroupCount    int             // number of Raft groups that need no recovery
	ConsumerOffsetResets []OffsetReset   // committed consumer offsets to reset, sorted by coordinator
	// AbortedTransactions is sorted by transactional ID.
	AbortedTransactions []AbortedTransaction
	// NodesWithLostTail lists the surviving nodes that have lost fsynced writes.
	NodesWithLostTail []Node
	// undoneCount is the highest Report.UndoneCount. The plan skips the numbers, terms and IDs of those recoveries.
	undoneCount uint64
	// discardedReplicas are deleted before their nodes start.
	discardedReplicas []survivingReplica
	// Number of the previous disaster recovery. All surviving nodes took part in that recovery.
	previousRecoveryNumber RecoveryNumber
}

// GroupRecovery describes how one Raft group is recovered. The Raft group is reduced to a single
// member, which the SoleVoterNode and SoleVoterReplica fields identify.
type GroupRecovery struct {
	Partition
	SoleVoterNode    raftcore.NodeID
	SoleVoterReplica raftcore.ReplicaID
	// RecreateEmpty is true if no replica survived, so the Raft group is recreated empty on
	// SoleVoterNode.
	RecreateEmpty bool
	// CorruptReplicaNode is a node that holds a corrupt replica of the Raft group, or 0 if there is
	// none. The corrupt replica never runs again, but records can be salvaged from it.
	CorruptReplicaNode raftcore.NodeID
	// MajoritySurvived is true if a majority of the replicas survived, so the Raft group has lost
	// no data.
	MajoritySurvived bool
	// These offsets bound the partition's data loss:
	//   - SurvivingEndOffset: all records below this offset are known to have survived. The
	//     recovery may still abort some of them: see IntactEndOffset.
	//   - EndOffsetAfterRecovery: the partition's next offset after the recovery.
	//   - EndOffsetBeforeLoss: records below this offset are known to have existed. It is 0 if
	//     there is no evidence of records beyond EndOffsetAfterRecovery.
	SurvivingEndOffset, EndOffsetAfterRecovery, EndOffsetBeforeLoss raftcore.Offset
	// firstAbortedOffset is the lowest offset of a record that the recovery aborts, or nil.
	firstAbortedOffset *int64
	// transactionAbortCommand is the command that makes a coordinator abort the open transactions
	// that may have lost data. It is nil if there is no such command for this Raft group.
	transactionAbortCommand *coordinatorv1.RecoverTransactions
}

// OffsetReset resets a consumer group's committed offset to the end of the recovered log.
type OffsetReset struct {
	CommittedOffset
	Partition Partition
	NewOffset raftcore.Offset
}

// recoveryPlanner holds the working state of BuildPlan.
type recoveryPlanner struct {
	reports              []*Report
	replicasByGroup      map[raftcore.GroupID][]survivingReplica
	plan                 *Plan
	recoveryIndexByGroup map[raftcore.GroupID]int // index of each Raft group in plan.GroupRecoveries
	partitionByGroup     map[raftcore.GroupID]Partition
}

// survivingReplica is a replica from a recovery report, with the node that reported it.
type survivingReplica struct {
	*Replica
	node raftcore.NodeID
}

// BuildPlan computes the recovery plan from the reports of the surviving nodes. lost lists the
// nodes that the operator declared lost; they must never be started again.
//
// A node that has no report and is not in lost is added to Plan.NodesWithoutReport. If there is
// such a node, the plan is only a preview, which treats that node as lost too.
func BuildPlan(reports []*Report, lost []raftcore.NodeID) (*Plan, error) {
	d := &recoveryPlanner{
		reports:              slices.Clone(reports),
		replicasByGroup:      map[raftcore.GroupID][]survivingReplica{},
		recoveryIndexByGroup: map[raftcore.GroupID]int{},
		partitionByGroup:     map[raftcore.GroupID]Partition{},
	}

	slices.SortFunc(d.reports, func(a, b *Report) int { return cmp.Compare(a.Node, b.Node) })
	if err := d.validateReports(); err != nil {
		return nil, err
	}

	d.indexReplicasByGroup()
	voter := d.mostUpToDateReplica(raftcore.MetadataGroup)
	if voter == nil {
		return nil, ErrNoMetadata
	}

	d.plan = &Plan{
		ClusterID:              d.reports[0].ClusterID,
		previousRecoveryNumber: d.reports[0].RecoveryNumber,
		SoleMetadataVoter:      voter.node,
		NewTerm:                d.termAfterRecovery(),
	}

	for _, r := range d.reports {
		// The limit prevents an overflow, and still causes ErrTermOverflow.
		d.plan.undoneCount = max(d.plan.undoneCount, min(r.UndoneCount, math.MaxInt32))
	}

	d.plan.NewTerm += d.plan.undoneCount * RecoveryTermIncrement
	if d.plan.NewTerm > math.MaxInt32 {
		return nil, ErrTermOverflow
	}

	meta := d.reportOf(voter.node).Metadata
	d.dropNonMemberReports(meta)
	if slices.Contains(d.plan.NonMemberNodes, voter.node) {
		return nil, fmt.Errorf(
			"%w: node %d has the newest copy of the metadata, but that copy does not list the node "+
				"as a cluster member", ErrNotMember, voter.node)
	}

	if err := d.classifyNodes(meta, lost); err != nil {
		return nil, err
	}

	d.planLostTails()
	d.planPartitionRecoveries(meta)
	d.planOffsetResets()
	d.planTransactionAborts(meta)
	d.predictAborts(d.reportOf(voter.node))
	d.planMetadataGroupRecovery(voter)
	return d.plan, d.assignRecoveryNumber(lost)
}

func (d *recoveryPlanner) validateReports() error {
	if len(d.reports) == 0 {
		return fmt.Errorf("%w: no recovery reports were given", ErrInvalidReports)
	}

	first := d.reports[0]
	for i, r := range d.reports {
		switch {
		case r.FormatVersion < reportFormatVersion || r.FormatVersion > lostWritesFormatVersion:
			return fmt.Errorf(
				"%w: the recovery report of node %d has format version %d, but this build supports versions 1 to %d",
				ErrInvalidReports, r.Node, r.FormatVersion, lostWritesFormatVersion)
		case r.ClusterID != first.ClusterID:
			return fmt.Errorf("%w: node %d belongs to cluster %s, but node %d belongs to cluster %s",
				ErrInvalidReports, first.Node, first.ClusterID, r.Node, r.ClusterID)
		case r.RecoveryNumber != first.RecoveryNumber:
			return fmt.Errorf("%w: the reports differ by an earlier disaster recovery: node %d is at recovery number "+
				"%s, but node %d is at %s. If both nodes have applied that recovery, write new reports. If the node "+
				"with the lower number took part but has not applied it, apply it there with the original reports "+
				"(a report that was replaced is kept with the suffix .original). If that node did not take part, "+
				"treat it as lost",
				ErrInvalidReports, first.Node, first.RecoveryNumber, r.Node, r.RecoveryNumber)
		case r.BuildVersion < raftcore.OldestRunningVersion || r.Transactions == nil:
			return fmt.Errorf("%w: the report of node %d is from a release that is too old: "+
				"use this release on all nodes, and write that report again. "+
				"If a node has already applied this recovery, undo it there first (see docs/disaster-recovery.md)",
				ErrInvalidReports, r.Node)
		case i > 0 && r.Node == d.reports[i-1].Node:
			return fmt.Errorf("%w: two recovery reports were given for node %d", ErrInvalidReports, r.Node)
		}
	}

	return nil
}

func (d *recoveryPlanner) indexReplicasByGroup() {
	for _, r := range d.reports {
		for i := range r.Replicas {
			g := r.Replicas[i].Group
			d.replicasByGroup[g] = append(d.replicasByGroup[g], survivingReplica{&r.Replicas[i], r.Node})
		}
	}
}

// dropNonMemberReports discards a node's recovery report if the newest surviving metadata does not
// list that node as a cluster member.
func (d *recoveryPlanner) dropNonMemberReports(meta *Metadata) {
	nonMember := func(r *Report) bool {
		return !slices.ContainsFunc(meta.Nodes, func(n Node) bool { return n.ID == r.Node })
	}
	for _, r := range d.reports {
		if nonMember(r) {
			d.plan.NonMemberNodes = append(d.plan.NonMemberNodes, r.Node)
		}
	}

	d.reports = slices.DeleteFunc(d.reports, nonMember)
	clear(d.replicasByGroup)
	d.indexReplicasByGroup()
}

func (d *recoveryPlanner) reportOf(n raftcore.NodeID) *Report {
	i, _ := slices.BinarySearchFunc(d.reports, n, func(r *Report, n raftcore.NodeID) int {
		return cmp.Compare(r.Node, n)
	})
	return d.reports[i]
}

// mostUpToDateReplica returns the surviving replica of Raft group g with the most up-to-date log,
// or nil if none survived. Among equally up-to-date replicas, the choice depends on g, so that the
// Raft groups are spread across nodes.
func (d *recoveryPlanner) mostUpToDateReplica(g raftcore.GroupID) *survivingReplica {
	all := d.replicasByGroup[g]
	if len(all) == 0 {
		return nil
	}

	best := slices.MaxFunc(all, func(a, b survivingReplica) int {
		return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
	})
	same := slices.DeleteFunc(slices.Clone(all), func(s survivingReplica) bool {
		return best.hasNewerLogThan(s.Replica)
	})
	return &same[uint64(g)%uint64(len(same))]
}

// termAfterRecovery returns the Raft term for the recovered Raft groups. It adds a large margin to
// the highest reported term, so that the result also exceeds any term used on the lost nodes.
func (d *recoveryPlanner) termAfterRecovery() uint64 {
	top := uint64(0)
	for _, r := range d.reports {
		for _, one := range r.Replicas {
			top = max(top, one.Term, one.LastTerm)
		}
	}
	return top + RecoveryTermIncrement
}

// classifyNodes adds each of the cluster's nodes to one of the plan's lists:
// SurvivingNodes, DeclaredLostNodes or NodesWithoutReport.
func (d *recoveryPlanner) classifyNodes(meta *Metadata, lost []raftcore.NodeID) error {
	for _, n := range meta.Nodes {
		survived := slices.ContainsFunc(d.reports, func(r *Report) bool { return r.Node == n.ID })
		declaredLost := slices.Contains(lost, n.ID)
		switch {
		case survived && declaredLost:
			return fmt.Errorf("%w: node %d is listed as lost but also has a report; remove the node from --lost, "+
				"or leave its recovery report out of --reports", ErrInvalidReports, n.ID)
		case survived:
			d.plan.SurvivingNodes = append(d.plan.SurvivingNodes, n)
		case declaredLost:
			d.plan.DeclaredLostNodes = append(d.plan.DeclaredLostNodes, n)
		default:
			d.plan.NodesWithoutReport = append(d.plan.NodesWithoutReport, n)
		}
	}

	for _, id := range lost {
		if !slices.ContainsFunc(meta.Nodes, func(n Node) bool { return n.ID == id }) {
			return fmt.Errorf("%w: node %d is listed as lost but is not a member of the cluster; "+
				"an earlier recovery may have removed it", ErrInvalidReports, id)
		}
	}
	return nil
}

// planPartitionRecoveries plans the recovery of all Raft groups except the metadata Raft group.
func (d *recoveryPlanner) planPartitionRecoveries(meta *Metadata) {
	for _, p := range meta.Partitions {
		d.partitionByGroup[p.Group] = p
		if d.hasQuorum(p) {
			d.plan.HealthyGroupCount++
			continue
		}
		d.planGroupRecovery(p)
	}
}

// hasQuorum reports whether the Raft group still has a quorum. A majority must have survived in
// every voter set that may be in effect. A replica that is about to be deleted or replaced does not
// count, because its node will stop running it. After a lost tail, no quorum can be trusted.
func (d *recoveryPlanner) hasQuorum(p Partition) bool {
	best := d.mostUpToDateReplica(p.Group)
	if best == nil || len(d.plan.NodesWithLostTail) > 0 {
		return false
	}

	for _, voters := range best.VoterSets {
		left := 0
		for _, s := range d.replicasByGroup[p.Group] {
			if slices.Contains(voters, s.Replica.ReplicaID) &&
				slices.Contains(p.AssignedReplicas, s.Replica.ReplicaID) {
				left++
			}
		}

		if left <= len(voters)/2 {
			return false
		}
	}

	return true
}

// planGroupRecovery adds a Raft group to the plan. The Raft group continues from its most
// up-to-date surviving replica. If no replica survived, the Raft group is recreated empty, and its
// group ID selects the node that hosts it.
func (d *recoveryPlanner) planGroupRecovery(p Partition) {
	next := GroupRecovery{Partition: p}
	if best := d.mostUpToDateReplica(p.Group); best != nil {
		next.SoleVoterNode = best.node
		next.SoleVoterReplica = best.Replica.ReplicaID
		next.EndOffsetAfterRecovery = best.EndOffset
		for _, s := range d.replicasByGroup[p.Group] {
			next.SurvivingEndOffset = max(next.SurvivingEndOffset, min(s.CommittedEndOffset, best.EndOffset))
			next.EndOffsetBeforeLoss = max(next.EndOffsetBeforeLoss, s.CommittedEndOffset)
		}
	} else {
		next.RecreateEmpty = true
		next.SoleVoterReplica = p.NextReplicaID
		next.EndOffsetAfterRecovery = p.FirstOffset
		next.SoleVoterNode = d.reports[uint64(p.Group)%uint64(len(d.reports))].Node
		next.SurvivingEndOffset, next.CorruptReplicaNode = p.FirstOffset, d.nodeWithCorruptReplica(p.Group)
	}

	d.recoveryIndexByGroup[p.Group] = len(d.plan.GroupRecoveries)
	d.plan.GroupRecoveries = append(d.plan.GroupRecoveries, next)
}

func (d *recoveryPlanner) nodeWithCorruptReplica(g raftcore.GroupID) raftcore.NodeID {
	for _, r := range d.reports {
		if slices.ContainsFunc(r.CorruptReplicas, func(o Replica) bool { return o.Group == g }) {
			return r.Node
		}
	}
	return 0
}

// committedOffsets returns the consumer groups' committed offsets in the partitions being
// recovered. For each coordinator, it uses only the report of the newest replica.
func (d *recoveryPlanner) committedOffsets() (all []CommittedOffset) {
	for _, r := range d.reports {
		offsets := r.ConsumerOffsets
		if len(d.plan.NodesWithLostTail) > 0 {
			offsets = slices.Concat(offsets, r.Deleted.ConsumerOffsets)
		}

		for _, p := range offsets {
			_, cut := d.recoveryIndexByGroup[p.PartitionRaftGroup]
			if cut && d.mostUpToDateReplica(p.CoordinatorRaftGroup).node == r.Node {
				all = append(all, p)
			}
		}
	}
	return all
}

// planOffsetResets plans a reset for each committed consumer offset that is outside its partition's
// recovered log. It also adds the coordinators that store those offsets to the plan.
func (d *recoveryPlanner) planOffsetResets() {
	all := d.committedOffsets()
	for _, p := range all {
		g := &d.plan.GroupRecoveries[d.recoveryIndexByGroup[p.PartitionRaftGroup]]
		// A partition with no surviving replica restarts at the highest offset that a consumer
		// group has committed in it. A mirror restarts at its first offset, so that the copier
		// refills it.
		g.EndOffsetBeforeLoss = max(g.EndOffsetBeforeLoss, p.Offset)
		if g.RecreateEmpty && !d.partitionByGroup[p.PartitionRaftGroup].IsFollowing {
			g.EndOffsetAfterRecovery = max(g.EndOffsetAfterRecovery, p.Offset)
		}
	}

	for _, p := range all {
		g := d.plan.GroupRecoveries[d.recoveryIndexByGroup[p.PartitionRaftGroup]]
		if p.Offset > g.EndOffsetAfterRecovery || g.RecreateEmpty && p.Offset != g.EndOffsetAfterRecovery {
			d.plan.ConsumerOffsetResets = append(d.plan.ConsumerOffsetResets, OffsetReset{
				p, d.partitionByGroup[p.PartitionRaftGroup], g.EndOffsetAfterRecovery,
			})
		}
	}

	slices.SortStableFunc(d.plan.ConsumerOffsetResets, func(a, b OffsetReset) int {
		return cmp.Compare(a.CoordinatorRaftGroup, b.CoordinatorRaftGroup)
	})
	for i := range d.plan.GroupRecoveries {
		if g := &d.plan.GroupRecoveries[i]; g.EndOffsetBeforeLoss <= g.EndOffsetAfterRecovery && !g.RecreateEmpty {
			g.EndOffsetBeforeLoss = 0
		}
	}

	for _, b := range d.plan.ConsumerOffsetResets {
		d.addCoordinatorToPlan(b.CoordinatorRaftGroup)
	}
}

// addCoordinatorToPlan adds a coordinator to the plan, so that the recovery can append commands to
// its log. The returned pointer is valid until another Raft group is added to the plan.
func (d *recoveryPlanner) addCoordinatorToPlan(g raftcore.GroupID) *GroupRecovery {
	if _, known := d.recoveryIndexByGroup[g]; !known {
		d.planGroupRecovery(d.partitionByGroup[g])
		d.plan.GroupRecoveries[d.recoveryIndexByGroup[g]].MajoritySurvived = true
		d.plan.HealthyGroupCount--
	}
	return &d.plan.GroupRecoveries[d.recoveryIndexByGroup[g]]
}

// mayHaveLostEntries reports whether a Raft group has lost its majority.
func (d *recoveryPlanner) mayHaveLostEntries(g raftcore.GroupID) bool {
	i, isRecovered := d.recoveryIndexByGroup[g]
	return isRecovered && !d.plan.GroupRecoveries[i].MajoritySurvived
}

// planTransactionAborts plans the abort of each open transaction that may have lost data. That is
// the case if its coordinator, or a Raft group that it wrote to, may have lost entries.
//
// It skips a coordinator whose newest replica stores no transactional IDs. This keeps the abort
// command away from a cluster that is too old to support transactions.
func (d *recoveryPlanner) planTransactionAborts(meta *Metadata) {
	for _, p := range meta.Partitions {
		if newest := d.mostUpToDateReplica(p.Group); newest == nil || newest.TransactionalIDCount == 0 {
			continue
		}

		c := &coordinatorv1.RecoverTransactions{CoordinatorTruncated: d.mayHaveLostEntries(p.Group)}
		// Any replica of the coordinator may become its next leader, so check the open transactions
		// that each replica knows of. Collect the Raft groups in those transactions that may have
		// lost entries.
		for _, r := range d.replicasByGroup[p.Group] {
			for _, g := range r.TransactionParticipants {
				if d.mayHaveLostEntries(g) {
					c.TruncatedGroups = append(c.TruncatedGroups, uint64(g))
				}
			}
		}

		slices.Sort(c.TruncatedGroups)
		c.TruncatedGroups = slices.Compact(c.TruncatedGroups)
		if c.GetCoordinatorTruncated() || len(c.TruncatedGroups) > 0 {
			d.addCoordinatorToPlan(p.Group).transactionAbortCommand = c
		}
	}
}

// planMetadataGroupRecovery adds the metadata Raft group to the plan if it lost its majority, or if
// any other Raft group is being recovered.
func (d *recoveryPlanner) planMetadataGroupRecovery(newest *survivingReplica) {
	p := Partition{Group: raftcore.MetadataGroup}
	for _, s := range d.replicasByGroup[p.Group] {
		p.AssignedReplicas = append(p.AssignedReplicas, s.Replica.ReplicaID)
	}

	hasQuorum := d.hasQuorum(p)
	if hasQuorum && len(d.plan.GroupRecoveries) == 0 {
		d.plan.HealthyGroupCount++
		return
	}

	d.plan.GroupRecoveries = append(d.plan.GroupRecoveries, GroupRecovery{
		Partition:        p,
		SoleVoterNode:    newest.node,
		SoleVoterReplica: newest.Replica.ReplicaID,
		MajoritySurvived: hasQuorum,
	})
	slices.SortFunc(d.plan.GroupRecoveries, func(a, b GroupRecovery) int { return cmp.Compare(a.Group, b.Group) })
}

// assignRecoveryNumber sets the plan's RecoveryNumber, which identifies this recovery. It includes
// a hash of the reports and the lost nodes, so nodes with the same inputs get the same number.
func (d *recoveryPlanner) assignRecoveryNumber(lost []raftcore.NodeID) error {
	reports := make([]Report, len(d.reports))
	for i, r := range d.reports {
		reports[i] = r.hashedFields()
	}

	inputs, err := json.Marshal(struct {
		Reports []Report
		Lost    []raftcore.NodeID
	}{reports, slices.Sorted(slices.Values(lost))})
	if err != nil {
		return fmt.Errorf("encode recovery reports: %w", err)
	}

	count := d.plan.previousRecoveryNumber.RecoveryCount() + d.plan.undoneCount + 1
	d.plan.RecoveryNumber = RecoveryNumber(count<<recoveryNumberHashBits | uint64(uint32(xxhash.Sum64(inputs))))
	return nil
}
