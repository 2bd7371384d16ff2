package controller

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// newClusterCorruptOn3 returns three nodes with one group, whose replica on node 3 is retired as
// corrupt.
func newClusterCorruptOn3(t *testing.T, v raftcore.Version) *testCluster {
	r := newTestCluster(t, 1000, "", "", "")
	r.createTopic("t", 1, 3)
	r.entryVersion = raftcore.Version4
	if v >= raftcore.Version4 {
		r.apply(metadata.Raising(v, "c"))
	}
	r.groups[2].leader, r.groups[2].lagging = 1, []uint64{3}
	r.editReport[3] = func(rep *raftv1.NodeReport) {
		rep.Failed = []*raftv1.FailedReplica{{GroupId: 2, ReplicaId: 3, Reason: "x", Damage: "000007.seg"}}
	}
	return r
}

func (r *testCluster) group(id raftcore.GroupID) metadata.Group {
	r.t.Helper()
	g, ok := r.machine.State().Group(id)
	if !ok {
		r.t.Fatalf("group %d is gone", id)
	}
	return g
}

func TestHealReplacesReplicaOnSameNode(t *testing.T) {
	r := newClusterCorruptOn3(t, raftcore.Version4)
	r.frozen = true
	r.tick(warmupTimeouts*testElectionTicks + 10)
	g := r.group(2)
	if want := []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}, {ID: 4, Node: 3}}; !slices.Equal(g.Open.Voters, want) || g.Open.ID != 1 {
		t.Fatalf("the target is %+v, want %v", g.Open, want)
	}
	r.frozen, r.groups[2].lagging = false, nil
	r.tick(20)
	r.wantOn(2, 1, 2, 3)
	r.confirmRemovals()
	r.tick(200) // node 3 keeps reporting the old replica
	if g := r.group(2); g.Current[2].ID != 4 || g.Moving {
		t.Errorf("%+v", g)
	}
}

func TestHealSkipsUnsafeReplacement(t *testing.T) {
	for what, r := range map[string]*testCluster{"earlier builds": newClusterCorruptOn3(t, 0), "another one lags": newClusterCorruptOn3(t, raftcore.Version4), "drained": newClusterCorruptOn3(t, raftcore.Version4)} {
		if what == "another one lags" {
			r.groups[2].lagging = []uint64{2, 3}
		}
		if what == "drained" {
			r.drain(3)
		}
		r.tick(200)
		if g := r.group(2); g.Moving || g.Current[2].ID != 3 {
			t.Errorf("%s: %+v", what, g)
		}
	}
}

func TestFailureSurvivesPartialReports(t *testing.T) {
	c := &controller{cfg: actors.ControllerConfig{Node: 1, ElectionTicks: testElectionTicks}, term: 5}
	c.reset(5)
	c.view = &Watch{Meta: newClusterCorruptOn3(t, raftcore.Version4).machine.State()}
	report := func(count uint32, replicas ...uint64) {
		rep := &raftv1.NodeReport{FailedCount: count}
		for _, r := range replicas {
			rep.Failed = append(rep.Failed, &raftv1.FailedReplica{GroupId: 2, ReplicaId: r, Damage: "x"})
		}
		c.recordFailed(3, rep)
	}
	report(2, 3)
	round := reportExpiryTimeouts * testElectionTicks * 3
	for c.now = 1; c.now < round; c.now++ {
		report(2, 9) // a replica that is not in the metadata yet
	}
	if f := c.failed[replicaKey{2, 3}]; f.damage != "x" || f.since != 0 {
		t.Fatalf("%+v, while its turn may still come", c.failed)
	}
	if report(2, 9); c.failed[replicaKey{2, 3}] != (failure{}) {
		t.Errorf("got %+v after a full round of reports, want the failure expired", c.failed)
	}
	report(2, 3)
	if report(1, 9); c.failed[replicaKey{2, 3}] != (failure{}) {
		t.Errorf("%+v, and the report had all", c.failed)
	}
}

// corruptOn makes a node report its replica of group 2 as corrupt and running.
func (r *testCluster) corruptOn(n raftcore.NodeID, repairing bool) {
	r.editReport[n] = func(rep *raftv1.NodeReport) {
		rep.Corrupt = []*raftv1.CorruptReplica{{GroupId: 2, ReplicaId: uint64(n), Damage: "000007.seg", Repairing: repairing}}
	}
}

// A replica is replaced only if a majority of healthy, caught-up voters remains. Node 1 is the
// leader.
func TestHealNeedsHealthyMajority(t *testing.T) {
	for name, c := range map[string]struct {
		arrange  func(*testCluster)
		replaced bool
	}{
		"the others are sound":      {func(*testCluster) {}, true},
		"it is being repaired":      {func(r *testCluster) { r.corruptOn(3, true) }, false},
		"another is corrupt":        {func(r *testCluster) { r.corruptOn(2, false) }, false},
		"another is being repaired": {func(r *testCluster) { r.corruptOn(2, true) }, false},
		"another lags":              {func(r *testCluster) { r.groups[2].lagging = []uint64{2} }, false},
		"another node is silent":    {func(r *testCluster) { r.silence[2] = 1 }, false},
	} {
		r := newClusterCorruptOn3(t, raftcore.Version4)
		r.frozen, r.groups[2].lagging = true, nil
		r.corruptOn(3, false)
		c.arrange(r)
		r.tick(60)
		if g := r.group(2); g.Moving != c.replaced {
			t.Errorf("%s: %+v", name, g)
		}
	}
}

// A leader that is found corrupt while a replacement is catching up transfers leadership to the
// healthy voter.
func TestHealMovesCorruptLeader(t *testing.T) {
	r := newClusterCorruptOn3(t, raftcore.Version4)
	r.frozen = true
	r.tick(30)
	r.corruptOn(1, false)
	r.tick(30)
	if g := r.group(2); r.groups[2].leader != 2 || g.Open.ID != 1 {
		t.Errorf("node %d leads, the target is %+v", r.groups[2].leader, g.Open)
	}
}
