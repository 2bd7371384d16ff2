package controller

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// newClusterWithCorruptReplica returns a three-node cluster with one partition. The replica on node
// 3 has stopped because it is corrupt.
func newClusterWithCorruptReplica(t *testing.T) *testCluster {
	r := newTestCluster(t, 1000, "", "", "")
	r.createTopic("t", 1, 3)
	r.clusterVersion = raftcore.OldestRunningVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(r.clusterVersion, "c"))

	r.groups[2].leader = 1
	r.groups[2].laggingReplicas = []uint64{3}
	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) {
		rep.Failed = []*raftv1.FailedReplica{{GroupId: 2, ReplicaId: 3, Reason: "x", Damage: "000007.seg"}}
	}
	return r
}

func (r *testCluster) mustGetGroup(id raftcore.GroupID) metadata.Group {
	r.t.Helper()
	g, ok := r.metadataStateMachine.State().Group(id)
	if !ok {
		r.t.Fatalf("group %d is missing from the cluster metadata, want it present", id)
	}
	return g
}

func TestCorruptReplicaReplacedOnSameNode(t *testing.T) {
	r := newClusterWithCorruptReplica(t)
	r.blockReplicaMoves = true
	r.tick(warmupElectionTimeouts*testElectionTicks + 10)
	g := r.mustGetGroup(2)
	want := []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}, {ID: 4, Node: 3}}
	if !slices.Equal(g.Open.Voters, want) || g.Open.ID != 1 {
		t.Fatalf("move target for a corrupt replica = %+v, want target ID 1 with voters %v", g.Open, want)
	}

	r.blockReplicaMoves = false
	r.groups[2].laggingReplicas = nil
	r.tick(20)
	r.wantReplicasOn(2, 1, 2, 3)
	r.confirmReplicaDeletions()

	// Node 3 keeps reporting the replaced replica as corrupt, which must not cause a second
	// replacement.
	r.tick(200)
	if g := r.mustGetGroup(2); g.Current[2].ID != 4 || g.Moving {
		t.Errorf("group after stale corruption reports = %+v, want replacement replica 4 kept and no move", g)
	}
}

func TestCorruptReplicaKeptIfUnsafeToReplace(t *testing.T) {
	for what, r := range map[string]*testCluster{
		"another one lags": newClusterWithCorruptReplica(t),
		"drained":          newClusterWithCorruptReplica(t),
	} {
		if what == "another one lags" {
			r.groups[2].laggingReplicas = []uint64{2, 3}
		}
		if what == "drained" {
			r.drainNode(3)
		}

		r.tick(200)
		if g := r.mustGetGroup(2); g.Moving || g.Current[2].ID != 3 {
			t.Errorf("%s: group = %+v, want corrupt replica 3 kept and no move", what, g)
		}
	}
}

func TestPartialNodeReportKeepsKnownFailures(t *testing.T) {
	c := &controller{cfg: actors.ControllerConfig{Node: 1, ElectionTicks: testElectionTicks}, metadataLeaderTerm: 5}
	c.resetForTerm(5)
	c.latestClusterTick = &ClusterTick{
		ClusterMetadata: newClusterWithCorruptReplica(t).metadataStateMachine.State(),
	}

	report := func(count uint32, replicas ...uint64) {
		rep := &raftv1.NodeReport{FailedCount: count}
		for _, r := range replicas {
			rep.Failed = append(rep.Failed, &raftv1.FailedReplica{GroupId: 2, ReplicaId: r, Damage: "x"})
		}
		c.recordFailedReplicas(3, rep)
	}

	report(2, 3)
	round := reportExpiryElectionTimeouts * testElectionTicks * 3
	for c.nowTicks = 1; c.nowTicks < round; c.nowTicks++ {
		// The node has two failed replicas, but this report lists only replica 9 and omits replica
		// 3.
		report(2, 9)
	}

	if f := c.failedReplicas[replicaKey{2, 3}]; f.corruptFile != "x" || f.firstReportedTick != 0 {
		t.Fatalf("failed replicas after partial reports omitting replica 3 = %+v, want its failure kept unchanged",
			c.failedReplicas)
	}

	report(2, 9)
	if c.failedReplicas[replicaKey{2, 3}] != (replicaFailure{}) {
		t.Errorf("got %+v after a full round of reports, want the failure expired", c.failedReplicas)
	}

	report(2, 3)
	report(1, 9)
	if c.failedReplicas[replicaKey{2, 3}] != (replicaFailure{}) {
		t.Errorf("failed replicas after a complete report omitting replica 3 = %+v, want its failure cleared",
			c.failedReplicas)
	}
}

// reportCorruptReplica makes node n report that its replica of Raft group 2 is corrupt but still
// running.
func (r *testCluster) reportCorruptReplica(n raftcore.NodeID, repairing bool) {
	r.nodeReportMutators[n] = func(rep *raftv1.NodeReport) {
		rep.Corrupt = []*raftv1.CorruptReplica{{
			GroupId:   2,
			ReplicaId: uint64(n),
			Damage:    "000007.seg",
			Repairing: repairing,
		}}
	}
}

// A replica is replaced only if a majority of healthy, caught-up voters remains. Node 1 is the
// leader.
func TestReplaceCorruptNeedsHealthyMajority(t *testing.T) {
	for name, c := range map[string]struct {
		arrange  func(*testCluster)
		replaced bool
	}{
		"the others are sound":      {func(*testCluster) {}, true},
		"it is being repaired":      {func(r *testCluster) { r.reportCorruptReplica(3, true) }, false},
		"another is corrupt":        {func(r *testCluster) { r.reportCorruptReplica(2, false) }, false},
		"another is being repaired": {func(r *testCluster) { r.reportCorruptReplica(2, true) }, false},
		"another lags":              {func(r *testCluster) { r.groups[2].laggingReplicas = []uint64{2} }, false},
		"another node is silent":    {func(r *testCluster) { r.ticksSinceLastMessage[2] = 1 }, false},
	} {
		r := newClusterWithCorruptReplica(t)
		r.blockReplicaMoves = true
		r.groups[2].laggingReplicas = nil
		r.reportCorruptReplica(3, false)
		c.arrange(r)
		r.tick(60)
		if g := r.mustGetGroup(2); g.Moving != c.replaced {
			t.Errorf("%s: group with a corrupt replica = %+v, want Moving = %v", name, g, c.replaced)
		}
	}
}

func (r *testCluster) reportLostSealedFile(n raftcore.NodeID) {
	r.nodeReportMutators[n] = func(rep *raftv1.NodeReport) {
		rep.Corrupt = []*raftv1.CorruptReplica{{GroupId: 2, ReplicaId: uint64(n), Damage: "00000007.sealed"}}
	}
}

func TestTwoReplicasWithoutSealedFileAreReplacedInTurn(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*testCluster)
		voters  []raftcore.ReplicaID // of the target; nil for no move
	}{
		"the leader is intact":    {func(*testCluster) {}, []raftcore.ReplicaID{1, 3, 4}},
		"the leader needs repair": {func(r *testCluster) { r.reportCorruptReplica(1, true) }, nil},
		"both lag":                {func(r *testCluster) { r.groups[2].laggingReplicas = []uint64{2, 3} }, nil},
	} {
		r := newClusterWithCorruptReplica(t)
		r.blockReplicaMoves = true
		r.groups[2].laggingReplicas = nil
		r.reportLostSealedFile(2)
		r.reportLostSealedFile(3)
		c.arrange(r)
		r.tick(200)

		var voters []raftcore.ReplicaID
		for _, m := range r.mustGetGroup(2).Open.Voters {
			voters = append(voters, m.ID)
		}
		if slices.Sort(voters); !slices.Equal(voters, c.voters) {
			t.Errorf("%s: target voters = %v, want %v", name, voters, c.voters)
		}
	}
}

// A corrupt leader must transfer its leadership to the only healthy voter. The third replica was
// corrupt too, and its replacement is still catching up.
func TestCorruptLeaderTransfersLeadership(t *testing.T) {
	r := newClusterWithCorruptReplica(t)
	r.blockReplicaMoves = true
	r.tick(30)
	r.reportCorruptReplica(1, false)
	r.tick(30)

	if g := r.mustGetGroup(2); r.groups[2].leader != 2 || g.Open.ID != 1 {
		t.Errorf(
			"after the leader reported corruption, leader = node %d and move target = %+v, "+
				"want node 2 and target ID 1", r.groups[2].leader, g.Open)
	}
}

// The controller must leave time between its requests that a corrupt leader transfer its
// leadership. The requests alternate between two target voters, and the leader rejects a request
// while the previous transfer is running. If the requests came too fast, the second voter might
// never be tried.
func TestCorruptLeaderTransferRetriesAreSpaced(t *testing.T) {
	r := newClusterWithCorruptReplica(t)
	r.blockReplicaMoves = true
	r.ignoreLeaderTransfers = true
	r.tick(30)
	r.reportCorruptReplica(1, false)
	const ticks, longestTransferTicks = 90, testElectionTicks * 3 / 2
	r.tick(ticks)
	if requests := r.countLoggedActions("transfer 2 from 1"); requests < 2 || requests >= ticks/longestTransferTicks {
		t.Errorf("corrupt leader received %d transfer requests in %d ticks, want at least 2 and fewer than %d",
			requests, ticks, ticks/longestTransferTicks)
	}
}
