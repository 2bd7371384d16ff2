package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// BenchmarkPlan100000Partitions times a planning round that plans both replica moves and leaders. The
// partitions are created on the first nodes, and the other nodes join afterward.
func BenchmarkPlan100000Partitions(b *testing.B) {
	for _, c := range []struct {
		name          string
		racks, joined []string
	}{
		{"balanced", slices.Repeat([]string{"a", "b", "c"}, 4), nil},
		{"growing", slices.Repeat([]string{"a", "b", "c"}, 2), slices.Repeat([]string{"a", "b", "c"}, 2)},
		{"uneven-racks", slices.Repeat([]string{"a", "a", "b", "c"}, 3), nil},
	} {
		for _, perTopic := range []int{10, 1000} {
			b.Run(fmt.Sprintf("%s/%d-per-topic", c.name, perTopic), func(b *testing.B) {
				r := newTestCluster(b, 0, c.racks...)
				r.clusterVersion = raftcore.LatestSupportedVersion
				r.applyMetadataCommand(metadata.NewRaiseVersionCommand(r.clusterVersion, "c"))
				r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_SetTarget{
					SetTarget: &metav1.SetTarget{GroupId: uint64(raftcore.MetadataGroup), Voters: []uint64{1, 2, 3}}}})
				for i := range 100_000 / perTopic {
					r.createTopic(fmt.Sprint("t", i), uint32(perTopic), 3)
				}

				r.joinNodes(c.joined...)
				benchmarkPlanningRound(b, r)
			})
		}
	}
}

func benchmarkPlanningRound(b *testing.B, r *testCluster) {
	meta := r.metadataStateMachine.State()
	c := &controller{cfg: actors.ControllerConfig{Node: 1, ElectionTicks: testElectionTicks, MinuteTicks: 100,
		RebalanceAfterTicks: 1e6, LedPerReportMax: raftGroupsPerReportMax,
		Plan: withDefaultLimits(actors.PlanLimits{})}}
	c.updateClusterView(&ClusterTick{ClusterMetadata: meta, DeadAfterTicks: 15,
		MetadataReplicaStatus: &actors.Status{Role: raftcore.Leader, Term: 1, Voters: r.metadataVoters}})
	c.nowTicks = c.cfg.MinuteTicks
	c.trackNodeChanges()
	for _, n := range meta.Nodes() {
		c.onNodeReport(raftcore.NodeID(n.GetNodeId()), r.buildNodeReport(raftcore.NodeID(n.GetNodeId())))
	}

	for b.Loop() {
		c.rebalancing.nextPlanTick = 0
		p := newPlanningRound(c)
		p.planAutomaticMoves()
		p.sumTraffic()
		p.balanceLeaders()
		clear(c.lastLeaderChangeTick)
	}
	b.ReportMetric(float64(len(c.rebalancing.plannedMoves)), "moves")
}
