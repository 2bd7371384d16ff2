package controller

import (
	"fmt"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// reportSlowCopies adds a health finding for each member whose copy cannot keep up with the writes.
func (l *leaderPlanner) reportSlowCopies(report *groupLeaderReport) {
	id := raftcore.GroupID(report.GetGroupId())
	for _, replica := range report.GetFallingBehind() {
		g, _ := l.clusterMetadata.Group(id)
		name, node, known := describeMember(id, g, replica)
		if !known || report.snapshotRefusal(raftcore.ReplicaID(replica)) != nil {
			continue
		}

		l.addHealthFinding(actors.Finding{
			What: fmt.Sprintf("the copy of %s to node %d cannot keep up with the writes", name, node),
			Why: fmt.Sprintf("clients write faster than the leader (node %d) copies, so the copy does not end",
				report.leaderNode),
			Try: fmt.Sprintf("slow down or pause the producers until the copy has ended, for example with "+
				"mrctl user quota NAME --append RATE. If --snapshot-rate is below the write rate, raise it "+
				"on node %d and on the nodes of the other replicas instead", node),
		})
	}
}
