package controller

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A learner that is slow to catch up causes a health warning, unless automatic rebalancing started
// the replica move.
func TestNoLagWarningForLearnerOfAutomaticMove(t *testing.T) {
	// order does not matter
	for reason, want := range map[metav1.MoveReason]int{
		metav1.MoveReason_MOVE_REASON_DISK:        0,
		metav1.MoveReason_MOVE_REASON_UNSPECIFIED: 1,
	} {
		r := newTestCluster(t, 0, "", "", "", "")
		r.createTopic("t", 1, 3)
		r.clusterVersion = raftcore.LatestSupportedVersion
		r.blockReplicaMoves = true
		r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "c"))
		r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_SetRebalancing{SetRebalancing: &metav1.SetRebalancing{Enabled: true}},
		})
		r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_SetTarget{
				SetTarget: &metav1.SetTarget{GroupId: 2, Voters: []uint64{1, 2, 4}, Reason: reason},
			},
		})

		r.groups[2].leader = 1
		r.groups[2].laggingReplicas = []uint64{4}
		r.nodeReportMutators[1] = func(rep *raftv1.NodeReport) { rep.Led[0].ConfState.Learners = []uint64{4} }
		r.tick(100)
		if f := r.healthFindings.Load(); len(f) != want || !r.mustGetGroup(2).Moving {
			t.Errorf("%v: with a lagging learner, health findings = %v and group = %+v, "+
				"want %d findings and a move in progress", reason, f, r.mustGetGroup(2), want)
		}
	}
}
