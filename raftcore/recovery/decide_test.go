package recovery

import (
	"errors"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// newReport returns the recovery report of node n in a three-node cluster. By default, each Raft
// group has voters 1 to 3, and replica i is on node i.
func newReport(n raftcore.NodeID, replicas ...Replica) *Report {
	r := &Report{FormatVersion: reportFormatVersion, ClusterID: "c", Node: n, StoreID: "s", NodeStartCount: 1}
	r.BuildVersion, r.Transactions = raftcore.LatestSupportedVersion, newTransactionReport()
	for _, one := range replicas {
		one.ReplicaID = raftcore.ReplicaID(n)
		if one.VoterSets == nil {
			one.VoterSets = [][]raftcore.ReplicaID{{1, 2, 3}}
		}
		r.Replicas = append(r.Replicas, one)
	}

	r.Metadata = &Metadata{}
	for id := raftcore.NodeID(1); id <= 3; id++ {
		r.Metadata.Nodes = append(r.Metadata.Nodes, Node{ID: id})
	}

	for g := raftcore.GroupID(2); g <= 4; g++ {
		p := Partition{
			Group:            g,
			TopicID:          7,
			TopicName:        "t",
			PartitionIndex:   uint32(g - 3),
			AssignedReplicas: []raftcore.ReplicaID{1, 2, 3},
			NextReplicaID:    4,
		}

		if g == 2 {
			p.TopicID = 0
			p.PartitionIndex = 0
		}
		r.Metadata.Partitions = append(r.Metadata.Partitions, p)
	}

	return r
}

func newReplica(
	g raftcore.GroupID, term uint64, lastIndex raftcore.Index, committedEnd, endOffset raftcore.Offset,
) Replica {
	return Replica{
		Group:              g,
		Term:               term,
		LastTerm:           term,
		LastIndex:          lastIndex,
		CommittedEndOffset: committedEnd,
		EndOffset:          endOffset,
	}
}

func groupRecoveryOf(t *testing.T, p *Plan, g raftcore.GroupID) GroupRecovery {
	t.Helper()
	for _, d := range p.GroupRecoveries {
		if d.Group == g {
			return d
		}
	}
	t.Fatalf("plan recovers %+v, want it to include Raft group %d", p.GroupRecoveries, g)
	return GroupRecovery{}
}

func mustBuildPlan(t *testing.T, lost []raftcore.NodeID, reports ...*Report) *Plan {
	t.Helper()
	p, err := BuildPlan(reports, lost)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPlanPicksMostUpToDateReplica(t *testing.T) {
	meta := newReplica(1, 4, 9, 0, 0)
	lone := [][]raftcore.ReplicaID{{1, 2, 3, 4, 5}}
	for name, c := range map[string]struct {
		one, two Replica
		want     raftcore.NodeID
	}{
		"a later term beats a longer log": {newReplica(3, 2, 90, 5, 80), newReplica(3, 3, 20, 7, 10), 2},
		"in one term the longer log":      {newReplica(3, 3, 21, 5, 11), newReplica(3, 3, 20, 7, 10), 1},
	} {
		c.one.VoterSets, c.two.VoterSets = lone, lone
		d := groupRecoveryOf(t,
			mustBuildPlan(t, []raftcore.NodeID{3}, newReport(1, meta, c.one), newReport(2, meta, c.two)), 3)
		if d.SoleVoterNode != c.want || d.SurvivingEndOffset != 7 {
			t.Errorf(
				"%s: recovers from node %d, complete below offset %d; want node %d and the other "+
					"replica's offset 7", name, d.SoleVoterNode, d.SurvivingEndOffset, c.want)
		}
	}
}

func TestPlanSkipsRaftGroupWithQuorum(t *testing.T) {
	all := []Replica{
		newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 5), newReplica(4, 2, 5, 5, 5),
	}
	p := mustBuildPlan(t, []raftcore.NodeID{3}, newReport(1, all...), newReport(2, all...))
	if len(p.GroupRecoveries) != 0 || p.HealthyGroupCount != 4 {
		t.Errorf("plan has %d recoveries and %d healthy groups, want 0 and 4: %+v",
			len(p.GroupRecoveries), p.HealthyGroupCount, p.GroupRecoveries)
	}
}

func TestPlanRequiresBothJointMajorities(t *testing.T) {
	all := []Replica{
		newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 5), newReplica(4, 2, 5, 5, 5),
	}
	all[2].VoterSets = [][]raftcore.ReplicaID{{1, 2, 3}, {1, 4, 5}}

	p := mustBuildPlan(t, []raftcore.NodeID{3}, newReport(1, all...), newReport(2, all...))
	if len(p.GroupRecoveries) != 2 || !groupRecoveryOf(t, p, 1).MajoritySurvived ||
		groupRecoveryOf(t, p, 3).MajoritySurvived {
		t.Errorf("plan recovers %+v, want only the metadata group (majority survived) and group 3 (majority lost)",
			p.GroupRecoveries)
	}
}

func TestLostPartitionRestartsAtConsumerOffset(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 5))
	one.ConsumerOffsets = []CommittedOffset{
		{CoordinatorRaftGroup: 2, ConsumerGroup: "a", PartitionRaftGroup: 4, Offset: 90},
		{CoordinatorRaftGroup: 2, ConsumerGroup: "b", PartitionRaftGroup: 4, Offset: 70},
	}

	p := mustBuildPlan(t, []raftcore.NodeID{2, 3}, one)
	d := groupRecoveryOf(t, p, 4)
	if !d.RecreateEmpty || d.SoleVoterNode != 1 || d.SoleVoterReplica != 4 || d.EndOffsetAfterRecovery != 90 ||
		d.EndOffsetBeforeLoss != 90 {
		t.Errorf("recovery of a lost partition = %+v, want it recreated empty as replica 4 on node 1, "+
			"with end offset 90 before and after", d)
	}

	if len(p.ConsumerOffsetResets) != 1 || p.ConsumerOffsetResets[0].ConsumerGroup != "b" ||
		p.ConsumerOffsetResets[0].NewOffset != 90 {
		t.Errorf("ConsumerOffsetResets = %+v, want only group b reset to log start 90", p.ConsumerOffsetResets)
	}

	for i := range one.Metadata.Partitions {
		one.Metadata.Partitions[i].IsFollowing = true
	}

	d = groupRecoveryOf(t, mustBuildPlan(t, []raftcore.NodeID{2, 3}, one), 4)
	if d.EndOffsetAfterRecovery != d.FirstOffset {
		t.Errorf("recovery of a lost mirror = %+v, want it to restart at its first offset", d)
	}
}

func TestPlanResetsOffsetBeyondLogEnd(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 8),
		newReplica(4, 2, 5, 5, 5))
	one.ConsumerOffsets = []CommittedOffset{
		{CoordinatorRaftGroup: 2, ConsumerGroup: "ahead", PartitionRaftGroup: 3, Offset: 12},
		{CoordinatorRaftGroup: 2, ConsumerGroup: "in time", PartitionRaftGroup: 3, Offset: 8},
	}

	p := mustBuildPlan(t, []raftcore.NodeID{2, 3}, one)
	if d := groupRecoveryOf(t, p, 3); d.SurvivingEndOffset != 5 || d.EndOffsetAfterRecovery != 8 ||
		d.EndOffsetBeforeLoss != 12 {
		t.Errorf(
			"recovery of group 3 = %+v, want end offsets 5 (surviving), 8 (after recovery) and 12 (before the loss)", d)
	}

	if d := groupRecoveryOf(t, p, 4); d.EndOffsetBeforeLoss != 0 {
		t.Errorf("recovery of group 4 = %+v, want EndOffsetBeforeLoss 0 (no evidence of data loss)", d)
	}
	if len(p.ConsumerOffsetResets) != 1 || p.ConsumerOffsetResets[0].ConsumerGroup != "ahead" ||
		p.ConsumerOffsetResets[0].NewOffset != 8 {
		t.Errorf("ConsumerOffsetResets = %+v, want only group \"ahead\" reset to 8", p.ConsumerOffsetResets)
	}
}

func TestRecoveryPlanRaisesRaftTerm(t *testing.T) {
	p := mustBuildPlan(t, []raftcore.NodeID{2, 3}, newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(3, 77, 5, 5, 5)))
	if p.NewTerm != 77+RecoveryTermIncrement {
		t.Errorf("plan's NewTerm = %d, want %d", p.NewTerm, 77+RecoveryTermIncrement)
	}
	_, err := BuildPlan([]*Report{newReport(1, newReplica(1, 1<<31-5, 9, 0, 0))}, nil)
	if !errors.Is(err, ErrTermOverflow) {
		t.Errorf("BuildPlan(term near the maximum Kafka leader epoch) = %v, want ErrTermOverflow", err)
	}
}

func TestPlanIsDeterministic(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0))
	two := newReport(2, newReplica(1, 4, 8, 0, 0))
	p := mustBuildPlan(t, []raftcore.NodeID{3}, one, two)
	q := mustBuildPlan(t, []raftcore.NodeID{3}, two, one)
	if !reflect.DeepEqual(p, q) || p.RecoveryNumber.RecoveryCount() != 1 {
		t.Errorf("BuildPlan() for two report orders =\n%+v and\n%+v\nwant equal plans with recovery count 1", p, q)
	}
	if alone := mustBuildPlan(t, []raftcore.NodeID{2, 3}, one); alone.RecoveryNumber == p.RecoveryNumber {
		t.Error("BuildPlan() with fewer reports returned the same RecoveryNumber, want a different one")
	}
}

func TestPlanRejectsInconsistentReports(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0))
	foreign := newReport(2)
	later := newReport(2)
	format := newReport(2)
	foreign.ClusterID = "d"
	later.RecoveryNumber = 1 << recoveryNumberHashBits
	format.FormatVersion = 3

	for name, c := range map[string]struct {
		reports []*Report
		lost    []raftcore.NodeID
		want    error
	}{
		"none":                       {nil, nil, ErrInvalidReports},
		"of two clusters":            {[]*Report{one, foreign}, nil, ErrInvalidReports},
		"from before a recovery":     {[]*Report{one, later}, nil, ErrInvalidReports},
		"of another format":          {[]*Report{one, format}, nil, ErrInvalidReports},
		"twice":                      {[]*Report{one, one}, nil, ErrInvalidReports},
		"of a node that is lost":     {[]*Report{one}, []raftcore.NodeID{1}, ErrInvalidReports},
		"a lost node that is none":   {[]*Report{one}, []raftcore.NodeID{9}, ErrInvalidReports},
		"without the metadata group": {[]*Report{newReport(1)}, nil, ErrNoMetadata},
	} {
		if _, err := BuildPlan(c.reports, c.lost); !errors.Is(err, c.want) {
			t.Errorf("%s: BuildPlan() = %v, want %v", name, err, c.want)
		}
	}
}

func TestPlanSkipsAndListsCorruptReplica(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 5))
	one.CorruptReplicas = []Replica{{Group: 4, ReplicaID: 1}}
	d := groupRecoveryOf(t, mustBuildPlan(t, []raftcore.NodeID{2, 3}, one), 4)
	if !d.RecreateEmpty || d.CorruptReplicaNode != 1 {
		t.Errorf("recovery of a group with only a corrupt replica = %+v, want RecreateEmpty and CorruptReplicaNode 1",
			d)
	}
}

// A coordinator that has kept its majority is included in the recovery only if one of its
// transactions must be aborted.
func TestPlanAbortsAffectedTransactions(t *testing.T) {
	for _, c := range []struct {
		name string
		// Raft groups written to by open transactions, as reported by the less up-to-date replica
		// of the coordinator.
		participants []raftcore.GroupID
		want         []uint64
	}{
		{"healthy participant", []raftcore.GroupID{4}, nil},
		{"truncated participant", []raftcore.GroupID{3, 4}, []uint64{3}},
	} {
		newer := newReplica(2, 4, 9, 0, 0)
		older := newReplica(2, 4, 8, 0, 0)
		newer.TransactionalIDCount = 1
		older.TransactionalIDCount = 1
		older.TransactionParticipants = c.participants

		meta := newReplica(1, 4, 9, 0, 0)
		healthy := newReplica(4, 2, 5, 5, 5)
		p := mustBuildPlan(t, []raftcore.NodeID{3}, newReport(1, meta, newer, newReplica(3, 2, 5, 5, 5), healthy),
			newReport(2, meta, older, healthy))

		if c.want == nil {
			if p.HealthyGroupCount != 2 {
				t.Errorf("%s: recovers %+v, want only the metadata and group 3", c.name, p.GroupRecoveries)
			}
		} else if g := groupRecoveryOf(t, p, 2); !g.MajoritySurvived ||
			g.transactionAbortCommand.GetCoordinatorTruncated() ||
			!reflect.DeepEqual(g.transactionAbortCommand.GetTruncatedGroups(), c.want) {
			t.Errorf("%s: coordinator recovery = %+v with abort command %v, want MajoritySurvived and only "+
				"groups %v truncated", c.name, g, g.transactionAbortCommand, c.want)
		}
	}
}

// If a coordinator has no transactional IDs, the plan must omit the command that aborts
// transactions. The cluster may be at a version whose nodes cannot apply that command.
func TestPlanOmitsAbortWithoutTransactions(t *testing.T) {
	for ids, want := range []bool{false, true} {
		coordinator := newReplica(2, 4, 9, 0, 0)
		coordinator.TransactionalIDCount = ids
		c := groupRecoveryOf(t,
			mustBuildPlan(t, []raftcore.NodeID{2, 3}, newReport(1, newReplica(1, 4, 9, 0, 0), coordinator)), 2).
			transactionAbortCommand
		if (c != nil) != want || c.GetCoordinatorTruncated() != want {
			t.Errorf("abort command for %d transactional IDs = %v, want nil for 0 IDs, else CoordinatorTruncated",
				ids, c)
		}
	}
}

// A consumer offset that is pending in a transaction must stay pending when the recovery resets it,
// because the transaction may abort.
func TestPlanResetsPendingOffsetInsideTxn(t *testing.T) {
	one := newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 8))
	one.ConsumerOffsets = []CommittedOffset{{
		CoordinatorRaftGroup: 2,
		ConsumerGroup:        "g",
		PartitionRaftGroup:   3,
		Offset:               12,
		PendingTxnProducer:   &Producer{7, 1},
	}}

	var c coordinatorv1.Command
	err := proto.Unmarshal(mustBuildPlan(t, []raftcore.NodeID{2, 3}, one).offsetResetCommands(2)[0], &c)
	if err != nil {
		t.Fatal(err)
	}

	got := c.GetTransactionalCommit()
	if got.GetProducer().GetId() != 7 || got.GetProducer().GetEpoch() != 1 ||
		got.GetCommit().GetOffsets()[0].GetOffset() != 8 {
		t.Errorf("offset reset command = %v, want offset 8 in the transaction of producer 7, epoch 1", &c)
	}
}
