package controller

import (
	"fmt"
	"strings"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Replica 3 refuses its snapshot. It is replaced in the case that has no advice.
func TestRefusedSnapshotIsResolvedOrReported(t *testing.T) {
	for _, c := range []struct {
		nodes       int
		replaceable bool
		lagging     []uint64
		advice      string
	}{
		{3, true, []uint64{3}, ""},
		{3, true, []uint64{2}, "Alternatively, delete a topic"},
		{3, false, []uint64{3}, "mrctl partition move t 0 --to 1,2 --fewer-copies"},
		{4, false, []uint64{3}, "mrctl partition move t 0 --to 1,2,4"},
	} {
		r := newTestCluster(t, 1000, make([]string, c.nodes)...)
		r.createTopic("t", 1, 3)
		r.clusterVersion = raftcore.OldestRunningVersion
		r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.OldestRunningVersion, "c"))
		r.blockReplicaMoves = true
		r.groups[2].leader = 1
		r.groups[2].laggingReplicas = c.lagging
		r.nodeReportMutators[1] = func(rep *raftv1.NodeReport) {
			for _, g := range rep.GetLed() {
				if g.GetGroupId() == 2 {
					g.SnapshotRefusals = []*raftv1.SnapshotRefusal{{
						ReplicaId:    3,
						MissingBytes: 77,
						Replaceable:  c.replaceable,
					}}
				}
			}
		}

		r.tick(200)

		if g := r.mustGetGroup(2); g.RebuildsInPlace() != (c.advice == "") || g.Open.ID > 1 {
			t.Errorf("%+v: move target = %+v, want one replacement only if there is no advice", c, g.Open)
		}

		found := fmt.Sprint(r.healthFindings.Load())
		if !strings.Contains(found, c.advice) || !strings.Contains(found, "77 B") ||
			strings.Contains(found, "node 3 lags") {
			t.Errorf("%+v: findings = %s, want the advice and the missing bytes instead of a lag warning", c, found)
		}
	}
}
