package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

type rebalanceStatus struct {
	Enabled          bool
	HasPlan          bool `json:"has_plan"`
	WaitMs           int  `json:"wait_ms"`
	Running, Planned struct{ Count int }
}

func (r *upgradeCluster) rebalanceStatus() (s rebalanceStatus) {
	r.t.Helper()
	r.must(json.Unmarshal([]byte(r.runMrctl("", "cluster", "rebalance", "-o", "json")), &s))
	return s
}

// countPartitionReplicas returns the number of replicas on a node, excluding its replica of the
// metadata Raft group.
func (r *upgradeCluster) countPartitionReplicas(id int) int {
	r.t.Helper()
	var nodes []struct{ Replicas int }
	r.must(json.Unmarshal([]byte(r.runMrctl("", "node", "list", "-o", "json")), &nodes))
	return nodes[id-1].Replicas - 1
}

// A cluster from a release without rebalancing must not move replicas automatically until an operator
// turns rebalancing on.
func TestRebalancingRequiresOptIn(t *testing.T) {
	forEachRelease(t, releasesWithout(raftcore.FeatureRebalancing), testRebalancingRequiresOptIn)
}

func testRebalancingRequiresOptIn(t *testing.T, from raftcore.Version) {
	r := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 5, JoiningNodes: 1})
	for range 3 {
		r.createAndVerifyTopic()
	}

	r.extraFlags = []string{"--rebalance-after", "1s"}
	r.upgradeWithFullStop()

	// Cluster version 2 has no coordinator Raft groups (they store consumer groups and
	// transactions), so an upgrade from it creates them. Wait until they
	// exist before adding a node. Otherwise the new node would get some of their replicas even
	// without rebalancing.
	testkit.Eventually(t, "there are 9 partitions, 16 coordinators and the metadata group", func() bool {
		return strings.Contains(r.runMrctl("", "cluster", "status", "-o", "json"), `"groups":26,`)
	})

	const joined = 6
	r.kafkaAddrs[joined] = testkit.ReserveAddr(t)
	r.start(thisBuild, joined)
	var s rebalanceStatus
	testkit.Eventually(t, "the new node is registered, and only the opt-in holds back the plan", func() bool {
		if !strings.Contains(r.runMrctl("", "node", "list"), r.ClientAddr(joined)) {
			return false
		}
		s = r.rebalanceStatus()
		return s.Planned.Count > 1 && s.WaitMs == 0
	})

	r.must(r.WaitHealthy(r.ctx))
	if replicas := r.countPartitionReplicas(joined); s.Enabled || s.Running.Count > 0 || replicas > 0 {
		t.Fatalf("rebalance status before opting in = %+v with %d replicas on the new node, want disabled, "+
			"no running moves and 0 replicas", s, replicas)
	}

	r.runMrctl("", "cluster", "rebalance", "--resume")
	testkit.Eventually(t, "the new node has its share of the 75 replicas, and the moves have ended", func() bool {
		s = r.rebalanceStatus()
		return s.HasPlan && s.Planned.Count+s.Running.Count == 0 && r.countPartitionReplicas(joined) >= 12
	})
	r.must(r.WaitHealthy(r.ctx))
	for i := range r.topicCount {
		r.verifyTopicRecords(fmt.Sprint("t", i))
	}
}
