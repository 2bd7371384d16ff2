package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// trafficCluster has three nodes, and topics of one partition whose leaders start out even.
type trafficCluster struct {
	*testCluster
	partitions []*testRaftGroup
	onNode1    []*testRaftGroup // the partitions that node 1 led at the start
}

// newTrafficCluster returns a cluster in which the controller no longer treats the nodes as new.
func newTrafficCluster(t *testing.T, topics int) *trafficCluster {
	cluster, _ := newClusterAt(t, raftcore.LatestSupportedVersion, "---")
	r := &trafficCluster{testCluster: cluster}
	r.tick((imbalanceWaitMinutes + 1) * testMinute)
	r.controllerActionLog = nil

	for i := range topics {
		g := r.groups[r.createTopic(fmt.Sprint("t", i), 1, 3)[0]]
		g.leader, g.bytesPerSecond = raftcore.NodeID(1+i%3), 1900
		r.partitions = append(r.partitions, g)
		if g.leader == 1 {
			r.onNode1 = append(r.onNode1, g)
		}
	}
	return r
}

func setTraffic(partitions []*testRaftGroup, bytesPerSecond uint64) {
	for _, g := range partitions {
		g.bytesPerSecond = bytesPerSecond
	}
}

// busiestShares returns the traffic of the busiest node, as a multiple of the even share.
func (r *trafficCluster) busiestShares() float64 {
	byNode, total := make([]float64, 3), 0.0
	for _, g := range r.partitions {
		byNode[g.leader-1] += float64(g.bytesPerSecond)
		total += float64(g.bytesPerSecond)
	}
	return slices.Max(byNode) / (total / 3)
}

func (r *trafficCluster) wantBalancedAfter(minutes, actions int) {
	r.t.Helper()
	r.tick(minutes * testMinute)
	if got := r.busiestShares(); got > 1.3 || len(r.controllerActionLog) != actions {
		r.t.Fatalf("after %d minutes, a node has %.2f shares, with the actions %v; want at most 1.3, with %d",
			minutes, got, r.controllerActionLog, actions)
	}
}

func (r *trafficCluster) wantNoActions(when string) {
	r.t.Helper()
	if len(r.controllerActionLog) > 0 {
		r.t.Fatalf("actions %s = %v, want none", when, r.controllerActionLog)
	}
}

// The leader counts end up uneven. Neither this controller nor the next may even them out again.
func TestTrafficSkewEndsInFiveMinutes(t *testing.T) {
	r := newTrafficCluster(t, 9)
	r.tick(testMinute / 10) // starts the load in the middle of a sample
	setTraffic(r.onNode1, 190_000)
	r.wantBalancedAfter(5, 2)
	r.wantBalancedAfter(15, 2)

	r.metadataTerm++
	r.wantBalancedAfter(15, 2)
}

// The partitions do not divide by the nodes, so one node stays above its share.
func TestTrafficEvenForAnHourMovesNothing(t *testing.T) {
	for _, topics := range []int{4, 7, 9} {
		r, rnd := newTrafficCluster(t, topics), rand.New(rand.NewPCG(1, 0))
		for range 60 * trafficSamplesPerMinute {
			for _, g := range r.partitions {
				g.bytesPerSecond = 700_000 + rnd.Uint64N(600_000)
			}
			r.tick(testMinute / trafficSamplesPerMinute)
		}
		r.wantNoActions(fmt.Sprintf("with %d evenly loaded topics", topics))
	}
}

func TestTrafficBurstsMoveNothing(t *testing.T) {
	r := newTrafficCluster(t, 9)
	for i := range 6 {
		if i%2 == 1 {
			r.metadataTerm++ // the burst is all that this controller has seen
		}
		setTraffic(r.onNode1, 100e6)
		r.tick(testMinute * 3 / 2)
		setTraffic(r.onNode1, 1900)
		r.tick(6*testMinute + 7)
	}
	r.wantNoActions("after bursts")
}

func TestTrafficSurvivesLeaderChange(t *testing.T) {
	r := newTrafficCluster(t, 3)
	setTraffic(r.partitions, 1e6)
	r.tick(5 * testMinute)

	r.partitions[0].leader, r.partitions[0].term = 2, r.partitions[0].term+1
	for range testMinute / testElectionTicks / 2 {
		r.tick(testElectionTicks)
		got := fmt.Sprint(r.healthFindings.Rebalancing.Load().LeaderTraffic)
		if want := "[{1 0} {2 2000000} {3 1000000}]"; got != want {
			t.Fatalf("traffic after a leader change = %s, want %s", got, want)
		}
	}
}

// Node 2 runs an earlier release, and its load must not be taken for none.
func TestTrafficWaitsForEveryNodeToCount(t *testing.T) {
	r := newTrafficCluster(t, 9)
	r.nodeReportMutators[2] = func(rep *raftv1.NodeReport) {
		rep.CountsClientBytes = false
		for _, g := range rep.GetLed() {
			g.ClientBytes = 0
		}
	}
	setTraffic(r.onNode1, 190_000)
	r.tick(15 * testMinute)
	r.wantNoActions("during an upgrade")

	clear(r.nodeReportMutators)
	r.wantBalancedAfter(5, 2)
}

func TestTrafficOnlyPlannedWhilePaused(t *testing.T) {
	r := newTrafficCluster(t, 9)
	setRebalancing := func(isEnabled bool) {
		r.mustApply(&metav1.Command{Command: &metav1.Command_SetRebalancing{
			SetRebalancing: &metav1.SetRebalancing{Enabled: isEnabled}}})
	}

	setRebalancing(false)
	setTraffic(r.onNode1, 190_000)
	r.tick(15 * testMinute)
	r.wantNoActions("while rebalancing is paused")
	got := r.healthFindings.Rebalancing.Load().Transfers
	if len(got) != 2 || got[0].From != 1 || got[0].To == got[1].To || got[0].BytesPerSecond != 190_000 {
		t.Errorf("planned transfers = %+v, want one of 190,000 bytes/s from node 1 to each other node", got)
	}

	setRebalancing(true)
	r.wantBalancedAfter(1, 2)
}

func TestTrafficHotPartitionGetsNote(t *testing.T) {
	r := newTrafficCluster(t, 3)
	for _, tt := range []struct {
		first, others uint64
		isHot         bool
	}{{1e6, 0, false}, {20e6, 1e6, true}, {20e6, 15e6, false}} {
		setTraffic(r.partitions, tt.others)
		setTraffic(r.partitions[:1], tt.first)
		r.tick(5 * testMinute)

		got := r.healthFindings.Load()
		hasNote := len(got) == 1 && got[0].Kind == healthkind.HotPartition && got[0].IsNote &&
			strings.HasPrefix(got[0].What, "topic t0 partition 0 ")
		if hasNote != tt.isHot || !tt.isHot && len(got) > 0 {
			t.Errorf("findings with the rates %+v = %+v, want a note only for a hot partition", tt, got)
		}
	}
	r.wantNoActions("with one partition on each node")
}
