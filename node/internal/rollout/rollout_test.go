package rollout

import (
	"context"
	"errors"
	"slices"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	partitionRaftGroup = raftcore.MetadataGroup + 1
	leader             = multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER
	follower           = multiraftv1.ReplicaRole_REPLICA_ROLE_FOLLOWER
)

// fixture is a cluster of four nodes, as seen by node 1. Node 4 is the only voter of the metadata
// Raft group. The cluster has one partition, led by node 2. Its replicas are on nodes 1 to 3, and
// are all at index 100.
type fixture struct {
	replicas map[raftcore.NodeID]*multiraftv1.ReplicaStatus
	// An unresponsive node is running, but does not respond to node 1.
	downNodes, unresponsiveNodes, stoppingNodes []raftcore.NodeID
	outgoing, desired                           []raftcore.NodeID
	disks                                       [5]multiraftv1.DiskSpace // by node ID
	isCoordinator                               bool
	viewsBuilt                                  int
	onQuery                                     func()
}

func newFixture() *fixture {
	f := &fixture{replicas: map[raftcore.NodeID]*multiraftv1.ReplicaStatus{}}
	for _, n := range []raftcore.NodeID{1, 2, 3} {
		f.replicas[n] = &multiraftv1.ReplicaStatus{
			NodeId:    uint64(n),
			GroupId:   uint64(partitionRaftGroup),
			Role:      follower,
			Term:      5,
			LastIndex: 100,
			Commit:    100,
			Applied:   100,
			Voters:    []uint64{1, 2, 3},
		}
	}

	f.replicas[2].Role = leader
	return f
}

func (f *fixture) setVoters(voters ...uint64) {
	for _, n := range []raftcore.NodeID{1, 2, 3} {
		f.replicas[n].Voters = voters
	}
}

func (f *fixture) clusterView() *ClusterView {
	f.viewsBuilt++
	alive := slices.DeleteFunc([]raftcore.NodeID{1, 2, 3, 4}, func(n raftcore.NodeID) bool {
		return slices.Contains(f.downNodes, n)
	})
	return &ClusterView{
		SelfID: 1, LocalRaftGroups: []raftcore.GroupID{raftcore.MetadataGroup, partitionRaftGroup}, LiveNodes: alive,
		IsPartition:      func(g raftcore.GroupID) bool { return g == partitionRaftGroup && !f.isCoordinator },
		VotersAroundMove: func(raftcore.GroupID) (_, _ []raftcore.NodeID) { return f.outgoing, f.desired },
		IsNodeGone: func(n raftcore.NodeID) bool {
			return slices.Contains(f.stoppingNodes, n) || slices.Contains(f.downNodes, n)
		},
		QueryNodeStatus: func(
			_ context.Context, req *multiraftv1.NodeStatusRequest,
		) (*multiraftv1.NodeStatusResponse, error) {
			n := raftcore.NodeID(req.GetNodeId())
			if n == 1 && f.onQuery != nil {
				f.onQuery()
			}
			if slices.Contains(f.unresponsiveNodes, n) {
				return nil, errors.New("timeout")
			}

			resp := &multiraftv1.NodeStatusResponse{NodeId: uint64(n), DiskSpace: f.disks[n]}
			for _, peer := range alive {
				resp.Hears = append(resp.Hears, uint64(peer))
			}

			if n == 4 {
				resp.Replicas = append(resp.Replicas, &multiraftv1.ReplicaStatus{
					NodeId:  uint64(n),
					GroupId: uint64(raftcore.MetadataGroup),
					Role:    leader,
					Voters:  []uint64{4},
				})
			} else if slices.Contains(req.GetGroupIds(), uint64(partitionRaftGroup)) {
				resp.Replicas = append(resp.Replicas, f.replicas[n])
			}

			return resp, nil
		},
	}
}

type scenario struct {
	name          string
	modifyFixture func(*fixture)
	wantWait      bool
}

func runScenarios(t *testing.T, check func(*ClusterView) error, scenarios []scenario) {
	for _, s := range scenarios {
		f := newFixture()
		s.modifyFixture(f)
		if err := check(f.clusterView()); (err != nil) != s.wantWait {
			t.Errorf("%s: Check() = %v, want waiting = %t", s.name, err, s.wantWait)
		}
	}
}

func TestCatchUpScenarios(t *testing.T) {
	check := func(c *ClusterView) error {
		return new(CatchUpTracker).Check(t.Context(), func() *ClusterView { return c })
	}
	runScenarios(t, check, []scenario{
		{"in sync", func(*fixture) {}, false},
		{"one entry behind", func(f *fixture) { f.replicas[1].Applied = 99 }, true},
		{"reported as lagging", func(f *fixture) { f.replicas[2].Lagging = []uint64{1} }, true},
		{"another replica lags", func(f *fixture) { f.replicas[2].Lagging = []uint64{3} }, false},
		{"failed", func(f *fixture) { f.replicas[1].Failure = "corrupt" }, true},
		{"election", func(f *fixture) { f.replicas[2].Role = follower }, true},
		{"peers not reached yet", func(f *fixture) { f.unresponsiveNodes = []raftcore.NodeID{2, 3} }, true},
		{"metadata leader not reached yet", func(f *fixture) { f.downNodes = []raftcore.NodeID{2, 3, 4} }, true},
		{"quorum is down", func(f *fixture) { f.downNodes = []raftcore.NodeID{2, 3} }, false},
		{"quorum has failed",
			func(f *fixture) { f.replicas[2].Failure, f.replicas[3].Failure = "corrupt", "corrupt" }, false},
		{"only replica has failed", func(f *fixture) {
			f.setVoters(1)
			f.downNodes = []raftcore.NodeID{2, 3}
			f.replicas[1].Failure = "corrupt"
		}, false},
		{"only replica leads", func(f *fixture) {
			f.setVoters(1)
			f.downNodes = []raftcore.NodeID{2, 3}
			f.replicas[1].Role = leader
		}, false},
		{"deposed leader", func(f *fixture) {
			f.replicas[1].Role = leader
			f.replicas[2].Term = 6
			f.replicas[2].LastIndex = 101
		}, true},
		{"learner", func(f *fixture) {
			f.setVoters(2, 3)
			f.replicas[1].Applied = 0
			f.replicas[2].Learners = []uint64{1}
		}, false},
		{"removed while down", func(f *fixture) {
			f.replicas[1].Applied = 0
			f.replicas[2].Voters = []uint64{2, 3, 4}
		}, false},
		{"outgoing voter", func(f *fixture) {
			f.replicas[2].Joint = true
			f.replicas[2].Voters = []uint64{2, 3, 4}
		}, true},
	})
}

// Under load, a follower is always a few entries behind the leader. The catch-up check must pass
// anyway, once the follower has reached the index that the leader had at the first check.
func TestCatchUpCompletesUnderLoad(t *testing.T) {
	f := newFixture()
	u := new(CatchUpTracker)
	f.replicas[1].Applied = 90
	if u.Check(t.Context(), f.clusterView) == nil {
		t.Fatal("Check() succeeded at index 90 of 100, want an error")
	}

	f.replicas[1].Applied = 190
	f.replicas[2].LastIndex = 200
	if err := u.Check(t.Context(), f.clusterView); err != nil {
		t.Fatal(err)
	}

	f.replicas[2].Lagging, f.onQuery =
		[]uint64{1}, func() { t.Error("Check() queried the cluster after the catch-up completed, want no query") }
	if err := u.Check(t.Context(), f.clusterView); err != nil {
		t.Errorf("Check() with new lag after the catch-up completed = %v, want nil", err)
	}
}

func TestCatchUpAfterLeaderDiscardsEntries(t *testing.T) {
	f := newFixture()
	u := new(CatchUpTracker)
	f.replicas[2].LastIndex = 150
	if u.Check(t.Context(), f.clusterView) == nil {
		t.Fatal("Check() succeeded at index 100 of 150, want an error")
	}

	f.replicas[3].Role = leader
	f.replicas[3].Term = 6
	if err := u.Check(t.Context(), f.clusterView); err != nil {
		t.Error(err)
	}
}

func TestCatchUpRunsOneCheckAtATime(t *testing.T) {
	f := newFixture()
	u := new(CatchUpTracker)
	var concurrent error
	f.onQuery = func() { concurrent = u.Check(t.Context(), f.clusterView) }
	if err := u.Check(t.Context(), f.clusterView); err != nil || !errors.Is(concurrent, errCheckInProgress) {
		t.Errorf("first Check() = %v, concurrent Check() = %v, want nil and errCheckInProgress", err, concurrent)
	}
}

func TestSafeToStopScenarios(t *testing.T) {
	runScenarios(t, func(c *ClusterView) error { return new(StopChecker).Check(t.Context(), c) }, []scenario{
		{"in sync", func(*fixture) {}, false},
		{"voter is down", func(f *fixture) { f.downNodes = []raftcore.NodeID{3} }, true},
		{"voter does not respond", func(f *fixture) { f.unresponsiveNodes = []raftcore.NodeID{3} }, true},
		{"voter is stopping", func(f *fixture) { f.stoppingNodes = []raftcore.NodeID{3} }, true},
		{"voter lags", func(f *fixture) { f.replicas[2].Lagging = []uint64{3} }, true},
		{"voter lags too little for the leader to report it", func(f *fixture) { f.replicas[3].LastIndex = 75 }, true},
		{"voter has failed", func(f *fixture) { f.replicas[3].Failure = "corrupt" }, true},
		{"unrelated node is down", func(f *fixture) { f.downNodes = []raftcore.NodeID{4} }, false},
		{"whole cluster stops", func(f *fixture) {
			f.downNodes = []raftcore.NodeID{3}
			f.stoppingNodes = []raftcore.NodeID{2}
		}, false},
		{"last other voter stalls", func(f *fixture) {
			f.downNodes = []raftcore.NodeID{3}
			f.unresponsiveNodes = []raftcore.NodeID{2}
		}, true},
		{"one replica", func(f *fixture) { f.setVoters(1) }, false},
		{"two replicas", func(f *fixture) { f.setVoters(1, 2) }, false},
		{"local replica has failed", func(f *fixture) {
			f.downNodes = []raftcore.NodeID{3}
			f.replicas[1].Failure = "corrupt"
		}, false},
		{"removed replica", func(f *fixture) {
			f.downNodes = []raftcore.NodeID{3}
			f.replicas[2].Voters = []uint64{2, 3, 4}
		}, false},
	})
}

// A node must be allowed to stop under load, although a follower always trails the leader then.
// StopChecker therefore counts a follower as in sync once its log has reached the commit index that
// the previous Check call saw.
func TestStopCheckPassesUnderLoad(t *testing.T) {
	f := newFixture()
	p := new(StopChecker)
	for _, step := range []struct {
		commit, followerIndex uint64
		wantWait              bool
	}{{100, 90, true}, {200, 95, true}, {300, 150, true}, {400, 390, false}} {
		f.replicas[2].Commit, f.replicas[2].LastIndex, f.replicas[3].LastIndex =
			step.commit, step.commit, step.followerIndex
		if err := p.Check(t.Context(), f.clusterView()); (err != nil) != step.wantWait {
			t.Errorf("Check(%+v) = %v, want waiting = %t", step, err, step.wantWait)
		}
	}
}

func TestStatusQueryBatchesRaftGroups(t *testing.T) {
	var sizes []int
	c := &ClusterView{
		SelfID:    1,
		LiveNodes: []raftcore.NodeID{1},
		QueryNodeStatus: func(
			_ context.Context, req *multiraftv1.NodeStatusRequest,
		) (*multiraftv1.NodeStatusResponse, error) {
			sizes = append(sizes, len(req.GetGroupIds()))
			return &multiraftv1.NodeStatusResponse{
				NodeId:   1,
				Replicas: []*multiraftv1.ReplicaStatus{{GroupId: uint64(len(sizes))}},
			}, nil
		},
	}

	s := c.queryStatuses(t.Context(), make([]raftcore.GroupID, raftGroupsPerQueryMax+1))
	if !slices.Equal(sizes, []int{raftGroupsPerQueryMax, 1}) || len(s.runningReplicas) != 2 {
		t.Errorf("queryStatuses() sent requests of sizes %v and found %d replicas, want [%d 1] and 2",
			sizes, len(s.runningReplicas), raftGroupsPerQueryMax)
	}
}

func TestCatchUpBuildsNoViewOnceDone(t *testing.T) {
	f := newFixture()
	u := new(CatchUpTracker)
	for range 2 {
		if err := u.Check(t.Context(), f.clusterView); err != nil || f.viewsBuilt != 1 {
			t.Fatalf("Check() = %v after building %d views, want nil and 1", err, f.viewsBuilt)
		}
	}
}

func TestSafeToStopDuringMove(t *testing.T) {
	leaving := func(isJoint bool, down ...raftcore.NodeID) func(*fixture) {
		return func(f *fixture) {
			f.setVoters(2, 3, 4)
			f.replicas[2].Joint = isJoint
			f.outgoing = []raftcore.NodeID{1, 2, 3}
			f.downNodes = down
		}
	}

	staying := func(down ...raftcore.NodeID) func(*fixture) {
		return func(f *fixture) {
			f.desired = []raftcore.NodeID{1, 2, 4}
			f.downNodes = down
		}
	}

	runScenarios(t, func(c *ClusterView) error { return new(StopChecker).Check(t.Context(), c) }, []scenario{
		{"outgoing voters are in sync", leaving(true), false},
		{"outgoing voter is down", leaving(true, 3), true},
		{"joint consensus has ended", leaving(false, 3), false},
		{"future voter has no data yet", staying(), false},
		{"future voter is down", staying(4), true},
	})
}

func TestSafeToStopWithFullDisks(t *testing.T) {
	const low, full = multiraftv1.DiskSpace_DISK_SPACE_LOW, multiraftv1.DiskSpace_DISK_SPACE_SHORT
	lagging := func(own, other multiraftv1.DiskSpace, stopping ...raftcore.NodeID) func(*fixture) {
		return func(f *fixture) {
			f.disks[1], f.disks[3] = own, other
			f.replicas[3].LastIndex = 50
			f.stoppingNodes = stopping
		}
	}

	runScenarios(t, func(c *ClusterView) error { return new(StopChecker).Check(t.Context(), c) }, []scenario{
		{"both are full", lagging(full, full), false},
		{"other has no room to catch up", lagging(full, low), false},
		{"coordinator catches up on a low disk", func(f *fixture) {
			lagging(full, low)(f)
			f.isCoordinator = true
		}, true},
		{"other can catch up", lagging(full, multiraftv1.DiskSpace_DISK_SPACE_ENOUGH), true},
		{"only the other is full", lagging(low, full), true},
		{"both are full and stopping", lagging(full, full, 3), true},
	})
}
