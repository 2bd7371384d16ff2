package controller

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// damagedOn is a cluster of three nodes with a group on all of them, whose replica on node 3 is damaged.
func damagedOn3(t *testing.T, v raftcore.Version) *clusterRig {
	r := newClusterRig(t, 1000, "", "", "")
	r.topic("t", 1, 3)
	r.by = raftcore.Version4
	if v >= raftcore.Version4 {
		r.command(metadata.Raising(v, "c"))
	}
	r.groups[2].leader, r.groups[2].lagging = 1, []uint64{3}
	r.reports[3] = func(rep *raftv1.NodeReport) {
		rep.Failed = []*raftv1.FailedReplica{{GroupId: 2, ReplicaId: 3, Reason: "x", Damage: "000007.seg"}}
	}
	return r
}

func (r *clusterRig) group(id raftcore.GroupID) metadata.Group {
	r.t.Helper()
	g, ok := r.machine.State().Group(id)
	if !ok {
		r.t.Fatalf("group %d is gone", id)
	}
	return g
}

func TestADamagedReplicaIsReplacedOnItsNodeAtOnce(t *testing.T) {
	r := damagedOn3(t, raftcore.Version4)
	r.frozen = true
	r.tick(watchBeforeActing*rigElectionTicks + 10)
	g := r.group(2)
	if want := []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}, {ID: 4, Node: 3}}; !slices.Equal(g.Open.Voters, want) || g.Open.ID != 1 {
		t.Fatalf("the target is %+v, want %v", g.Open, want)
	}
	r.frozen, r.groups[2].lagging = false, nil
	r.tick(20)
	r.wantOn(2, 1, 2, 3)
	r.deleted()
	r.tick(200) // node 3 still speaks of the old one
	if g := r.group(2); g.Current[2].ID != 4 || g.Moving {
		t.Errorf("%+v", g)
	}
}

func TestADamagedReplicaIsNotReplacedWhereItMayBeNeeded(t *testing.T) {
	for what, r := range map[string]*clusterRig{"earlier builds": damagedOn3(t, 0), "another one lags": damagedOn3(t, raftcore.Version4), "drained": damagedOn3(t, raftcore.Version4)} {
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

func TestAFailedReplicaIsRememberedWhileItsNodeTellsOfOthers(t *testing.T) {
	c := &controller{cfg: actors.ControllerConfig{Node: 1, ElectionTicks: rigElectionTicks}, term: 5}
	c.forget(5)
	c.w = &Watch{Meta: damagedOn3(t, raftcore.Version4).machine.State()}
	report := func(count uint32, replicas ...uint64) {
		rep := &raftv1.NodeReport{FailedCount: count}
		for _, r := range replicas {
			rep.Failed = append(rep.Failed, &raftv1.FailedReplica{GroupId: 2, ReplicaId: r, Damage: "x"})
		}
		c.noteFailed(3, rep)
	}
	report(2, 3)
	round := reportFreshness * rigElectionTicks * 3
	for c.now = 1; c.now < round; c.now++ {
		report(2, 9) // of a group that metadata do not have yet
	}
	if f := c.failed[replicaKey{2, 3}]; f.damage != "x" || f.since != 0 {
		t.Fatalf("%+v, while its turn may still come", c.failed)
	}
	if report(2, 9); c.failed[replicaKey{2, 3}] != (failure{}) {
		t.Errorf("%+v, after everybody's turn", c.failed)
	}
	report(2, 3)
	if report(1, 9); c.failed[replicaKey{2, 3}] != (failure{}) {
		t.Errorf("%+v, and the report had all", c.failed)
	}
}

// corruptOn makes a node report its replica of group 2 as corrupt and running.
func (r *clusterRig) corruptOn(n raftcore.NodeID, repairing bool) {
	r.reports[n] = func(rep *raftv1.NodeReport) {
		rep.Corrupt = []*raftv1.CorruptReplica{{GroupId: 2, ReplicaId: uint64(n), Damage: "000007.seg", Repairing: repairing}}
	}
}

// A replica is replaced only if a majority of sound, caught-up voters remains. Node 1 leads.
func TestHealNeedsSoundMajority(t *testing.T) {
	for name, c := range map[string]struct {
		arrange  func(*clusterRig)
		replaced bool
	}{
		"the others are sound":      {func(*clusterRig) {}, true},
		"it is being repaired":      {func(r *clusterRig) { r.corruptOn(3, true) }, false},
		"another is corrupt":        {func(r *clusterRig) { r.corruptOn(2, false) }, false},
		"another is being repaired": {func(r *clusterRig) { r.corruptOn(2, true) }, false},
		"another lags":              {func(r *clusterRig) { r.groups[2].lagging = []uint64{2} }, false},
		"another node is silent":    {func(r *clusterRig) { r.silence[2] = 1 }, false},
	} {
		r := damagedOn3(t, raftcore.Version4)
		r.frozen, r.groups[2].lagging = true, nil
		r.corruptOn(3, false)
		c.arrange(r)
		r.tick(60)
		if g := r.group(2); g.Moving != c.replaced {
			t.Errorf("%s: %+v", name, g)
		}
	}
}

// A leader that is found corrupt while a replacement is being filled hands over to the sound voter.
func TestHealMovesCorruptLeader(t *testing.T) {
	r := damagedOn3(t, raftcore.Version4)
	r.frozen = true
	r.tick(30)
	r.corruptOn(1, false)
	r.tick(30)
	if g := r.group(2); r.groups[2].leader != 2 || g.Open.ID != 1 {
		t.Errorf("node %d leads, the target is %+v", r.groups[2].leader, g.Open)
	}
}
