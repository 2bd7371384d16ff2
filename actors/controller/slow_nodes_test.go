package controller

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestIsSlow(t *testing.T) {
	three, five := []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{1, 2, 3, 4, 5}
	for name, c := range map[string]struct {
		nodes  []raftcore.NodeID
		delays linkDelays
		want   bool
	}{
		"both links":          {three, linkDelays{{1, 2}: 500, {1, 3}: 900}, true},
		"one link":            {three, linkDelays{{1, 2}: 5000}, false},
		"a distant zone":      {three, linkDelays{{1, 2}: 300, {1, 3}: 300}, false},
		"a slow cluster":      {three, linkDelays{{1, 2}: 2000, {1, 3}: 2000, {2, 3}: 600}, false},
		"two nodes":           {three[:2], linkDelays{{1, 2}: 5000}, false},
		"two of four links":   {five, linkDelays{{1, 2}: 900, {1, 3}: 900}, false},
		"three of four links": {five, linkDelays{{1, 2}: 900, {1, 3}: 900, {1, 4}: 900, {2, 3}: 900}, true},
	} {
		if got := c.delays.isSlow(1, c.nodes, 500); got != c.want {
			t.Errorf("%s: isSlow(node 1) = %v, want %v", name, got, c.want)
		}
	}
}

func TestIsSlowByPacketLoss(t *testing.T) {
	lossy := Segments{1000, 30}
	for name, c := range map[string]struct {
		losses linkLosses
		want   bool
	}{
		"both links":         {linkLosses{{1, 2}: lossy, {1, 3}: lossy, {2, 3}: {1000, 7}}, true},
		"one link":           {linkLosses{{1, 2}: lossy, {1, 3}: {1000, 19}, {2, 3}: {1000, 0}}, false},
		"quiet links":        {linkLosses{{1, 2}: {20, 4}, {1, 3}: {20, 4}, {2, 3}: {1000, 0}}, false},
		"all links":          {linkLosses{{1, 2}: lossy, {1, 3}: lossy, {2, 3}: {1000, 8}}, false},
		"an idle third link": {linkLosses{{1, 2}: lossy, {1, 3}: lossy, {2, 3}: {100, 0}}, false},
	} {
		if got := c.losses.isSlow(1, []raftcore.NodeID{1, 2, 3}); got != c.want {
			t.Errorf("%s: isSlow(node 1) = %v, want %v", name, got, c.want)
		}
	}
}

func TestCongestionOutlastsPacketLoss(t *testing.T) {
	var c congestion
	for _, step := range []struct {
		tick            int
		isLossy         bool
		roundTripMillis uint32
		want            bool
	}{
		{0, false, 0, false}, {1, false, 80, false}, {2, true, 80, true}, {3, false, 85, false}, {4, false, 120, true},
		{11, false, 120, true}, {12, false, 120, false},
	} {
		if got := c.observe(step.isLossy, step.roundTripMillis, step.tick, 1); got != step.want {
			t.Errorf("observe(%+v) = %v, want %v", step, got, step.want)
		}
	}
}

func TestDemotionLastsLongerAfterRelapse(t *testing.T) {
	const minuteTicks = 100
	r := newTestCluster(t, 0, "", "", "")
	r.clusterVersion = raftcore.LatestSupportedVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "c"))

	var delays []*raftv1.PeerDelay
	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) { rep.Delays = delays }
	check := func(ticks int, want int) {
		t.Helper()
		r.tick(ticks)
		if got := r.metadataStateMachine.State().DemotedNodes(); len(got) != want {
			t.Fatalf("DemotedNodes() = %v, want %d nodes", got, want)
		}
	}

	check(minuteTicks, 0)
	for _, holdMinutes := range []int{5, 10, 20, 40, 60, 60} {
		delays = []*raftv1.PeerDelay{{NodeId: 1, RoundTripMs: 900}, {NodeId: 2, RoundTripMs: 900}}
		check(testElectionTicks, 0)
		check(2*testElectionTicks, 1)

		delays = nil
		check((holdMinutes-1)*minuteTicks, 1)
		check(2*minuteTicks, 0)
	}
}
