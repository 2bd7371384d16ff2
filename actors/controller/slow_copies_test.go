package controller

import (
	"fmt"
	"strings"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Each case gives the report of the nth leader. No leader alone has enough evidence.
func TestSlowCopyIsReported(t *testing.T) {
	type report = raftv1.ReplicaCopy
	for name, tc := range map[string]struct {
		report func(n uint64) *report
		isSlow bool
	}{
		"overruns":      {func(uint64) *report { return &report{Overruns: 1} }, true},
		"one overrun":   {func(n uint64) *report { return &report{Overruns: 1 / n} }, false},
		"growing lag":   {func(n uint64) *report { return &report{LagEntries: n} }, true},
		"shrinking lag": {func(n uint64) *report { return &report{LagEntries: 100 - n} }, false},
		"repeated data": {func(uint64) *report { return &report{SnapshotBytes: 24 << 20} }, true},
		"resumed data":  {func(uint64) *report { return &report{SnapshotBytes: 5 << 20} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t, 1000, "", "", "")
			r.createTopic("t", 1, 3)
			r.groups[2].leader = 1
			r.groups[2].laggingReplicas = []uint64{3}

			for n := uint64(1); n <= 7; n++ {
				r.nodeReportMutators[1] = func(rep *raftv1.NodeReport) {
					for _, g := range rep.GetLed() {
						g.Term += n
						g.ReplicaBytes, g.Copies = 40<<20, []*report{tc.report(n)}
						g.Copies[0].ReplicaId = 3
					}
				}
				r.tick(12 * testElectionTicks)
			}

			found := fmt.Sprint(r.healthFindings.Load())
			if strings.Contains(found, "partition 0) to node 3 cannot keep up") != tc.isSlow ||
				strings.Contains(found, "node 3 lags") == tc.isSlow {
				t.Errorf("findings = %s, want the slow copy instead of a lag warning: %t", found, tc.isSlow)
			}
			if tc.isSlow && !strings.Contains(found, "mrctl user quota --all --append") {
				t.Errorf("findings = %s, want a quota command that works without users", found)
			}
		})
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
