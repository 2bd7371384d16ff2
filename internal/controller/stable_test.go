package controller

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// countPlanningRounds runs the given number of ticks. Each round publishes a new rebalancing status.
func (r *testCluster) countPlanningRounds(ticks int) (rounds int) {
	for range ticks {
		before := r.healthFindings.Rebalancing.Load()
		r.tick(1)
		if r.healthFindings.Rebalancing.Load() != before {
			rounds++
		}
	}
	return rounds
}

func TestStableClusterPlansSlowlyUntilActivity(t *testing.T) {
	report := func(change func(*raftv1.NodeReport)) func(*testCluster, raftcore.GroupID) {
		return func(r *testCluster, _ raftcore.GroupID) { r.nodeReportMutators[2] = change }
	}

	for name, disturb := range map[string]func(*testCluster, raftcore.GroupID){
		"new topic":     func(r *testCluster, _ raftcore.GroupID) { r.createTopic("u", 1, 3) },
		"new leader":    func(r *testCluster, g raftcore.GroupID) { r.groups[g].term++ },
		"lag":           func(r *testCluster, g raftcore.GroupID) { r.groups[g].laggingReplicas = []uint64{2} },
		"dead node":     func(r *testCluster, _ raftcore.GroupID) { r.ticksSinceLastMessage[3] = 15 },
		"silent node":   func(r *testCluster, _ raftcore.GroupID) { r.possiblyDownNodes = []raftcore.NodeID{3} },
		"stopping node": func(r *testCluster, _ raftcore.GroupID) { r.stoppingNodes = []raftcore.NodeID{3} },
		"full disk":     report(func(rep *raftv1.NodeReport) { rep.DiskFull = true }),
		"stalled disk":  report(func(rep *raftv1.NodeReport) { rep.DiskStalled = true }),
		"scarce space":  report(func(rep *raftv1.NodeReport) { rep.DiskBytes, rep.DiskFreeBytes = 1<<40, 1<<20 }),
		"deleted replica": report(func(rep *raftv1.NodeReport) {
			rep.Deleted = []*raftv1.DeletedReplica{{GroupId: 99, ReplicaId: 1}}
		}),
		"failed replica": report(func(rep *raftv1.NodeReport) {
			rep.Failed, rep.FailedCount = []*raftv1.FailedReplica{{GroupId: 1, ReplicaId: 2}}, 1
		}),
		"corrupt replica": report(func(rep *raftv1.NodeReport) {
			rep.Corrupt, rep.CorruptCount = []*raftv1.CorruptReplica{{GroupId: 1, ReplicaId: 2, Repairing: true}}, 1
		}),
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebalancingCluster(t, 0, "", "", "")
			g := r.createTopic("t", 3, 3)[0]
			r.tick(800)

			const refreshTicks = replanAfterElectionTimeouts * testElectionTicks
			if got := r.countPlanningRounds(2 * refreshTicks); got != 2 {
				t.Fatalf("stable cluster had %d planning rounds in two refresh intervals, want 2", got)
			}

			disturb(r, g)
			r.tick(1)
			if got := r.countPlanningRounds(2 * testElectionTicks); got != 2*plansPerElectionTimeout {
				t.Errorf("got %d planning rounds in two election timeouts, want %d", got, 2*plansPerElectionTimeout)
			}
		})
	}
}

func TestStableClusterCountsDownRebalanceWait(t *testing.T) {
	r := newRebalancingCluster(t, 0, "", "", "")
	r.tick(200)

	const planTicks = testElectionTicks / plansPerElectionTimeout
	for range replanAfterElectionTimeouts * plansPerElectionTimeout {
		want := r.healthFindings.Rebalancing.Load().WaitTicks - planTicks
		r.tick(planTicks)
		if got := r.healthFindings.Rebalancing.Load().WaitTicks; got != want {
			t.Fatalf("WaitTicks after %d more ticks = %d, want %d", planTicks, got, want)
		}
	}
}
