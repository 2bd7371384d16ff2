package upgrade

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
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

func (r *upgradeCluster) wantMrctlError(text string, args ...string) {
	r.t.Helper()
	if out, err := r.MrctlCommand(r.ctx, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
		r.t.Errorf("mrctl %v = %v, want a failure with %q in: %s", args, err, text, out)
	}
}

// A cluster from a release without rebalancing must not move replicas automatically until an operator
// turns rebalancing on.
func TestRebalancingRequiresOptIn(t *testing.T) {
	forEachRelease(t, []release{{clusterVersion: 2}, {clusterVersion: 7}}, testRebalancingRequiresOptIn)
}

func testRebalancingRequiresOptIn(t *testing.T, r *upgradeCluster) {
	for range 3 {
		r.createAndVerifyTopic()
	}

	r.wantMrctlError("too old to check a rack", "node", "can-stop", "--rack", "a")
	r.wantMrctlError("upgrade all nodes", "cluster", "rebalance")
	for id := 1; id <= 5; id++ {
		_, err := r.Stop(id)
		r.must(err)
		r.SetNodeBinary(id, "")
		r.SetNodeFlags(id, []string{"--rebalance-after", "1s", "--kafka-addr", r.kafkaAddrs[id]})
		r.must(r.Start(id))
		r.must(r.WaitHealthy(r.ctx))
	}

	r.wantMrctlError("mrctl cluster finalize", "cluster", "rebalance", "--resume")
	r.runMrctl("", "cluster", "finalize")

	// Cluster version 2 has no coordinator Raft groups (they store consumer groups and
	// transactions), so an upgrade from it creates them after it is finalized. Wait until they
	// exist before adding a node. Otherwise the new node would get some of their replicas even
	// without rebalancing.
	testkit.Eventually(t, "there are 9 partitions, 16 coordinators and the metadata group", func() bool {
		return strings.Contains(r.runMrctl("", "cluster", "status", "-o", "json"), `"groups":26,`)
	})

	const joined = 6
	r.SetNodeFlags(joined, []string{"--rebalance-after", "1s", "--kafka-addr", testkit.ReserveAddr(t)})
	r.must(r.Start(joined))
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
