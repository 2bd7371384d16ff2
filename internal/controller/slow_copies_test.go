package controller

import (
	"fmt"
	"strings"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestSlowCopyIsReported(t *testing.T) {
	r := newTestCluster(t, 1000, "", "", "")
	r.createTopic("t", 1, 3)
	r.groups[2].leader = 1
	r.groups[2].laggingReplicas = []uint64{3}
	r.nodeReportMutators[1] = func(rep *raftv1.NodeReport) {
		for _, g := range rep.GetLed() {
			g.FallingBehind = g.GetLagging()
		}
	}

	r.tick(200)

	found := fmt.Sprint(r.healthFindings.Load())
	if !strings.Contains(found, "partition 0) to node 3 cannot keep up") || strings.Contains(found, "node 3 lags") {
		t.Errorf("findings = %s, want the slow copy instead of a lag warning", found)
	}
}

func TestLargeMoveSurvivesDestinationRestart(t *testing.T) {
	r, _ := newClusterWithThreeNewNodes(t)
	r.tick(testRebalanceAfterTicks - 10)
	r.blockReplicaMoves = true
	r.tick(50)

	for n := raftcore.NodeID(1); n <= 3; n++ {
		earlier := r.nodeReportMutators[n]
		r.nodeReportMutators[n] = func(rep *raftv1.NodeReport) {
			for _, g := range rep.GetLed() {
				g.ReplicaBytes = largeMoveBytesMin
			}
			if earlier != nil {
				earlier(rep)
			}
		}
	}

	r.tick(20)
	r.ticksSinceLastMessage[6] = nodeDownAfterElectionTimeouts * testElectionTicks
	r.tick(20)
	r.wantReplicaCounts(21, 20, 21, 3, 4, 3)

	r.ticksSinceLastMessage[6] = testRebalanceAfterTicks / 2
	r.tick(20)
	r.wantReplicaCounts(21, 20, 24, 3, 4, 0)
}
