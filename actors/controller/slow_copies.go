package controller

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// copyLagCheckElectionTimeouts is the interval at which the lag after a snapshot is compared.
	copyLagCheckElectionTimeouts = 30
	// A copy cannot keep up after this many overruns, or consecutive checks with a growing lag.
	copyDelaysMax = 2
	// A copy also cannot keep up if several leaders have together sent this multiple of its size. A
	// small replica counts as copyBytesMin, because the estimate omits the state machine's data.
	copySizeMultipleMax = 3
	copyBytesMin        = 16 << 20
)

// copyHistory adds up the reports about the copy of one replica. The controller keeps it, because
// each new leader counts from zero.
type copyHistory struct {
	latest                *raftv1.ReplicaCopy
	firstTerm, latestTerm uint64

	replicaBytes  uint64
	snapshotBytes uint64
	overruns      uint64

	lagCheckTick int
	lagAtCheck   uint64
	lagIncreases uint64
}

// updateCopyHistories takes over the histories of the previous report, which may be nil.
func (n *groupLeaderReport) updateCopyHistories(before *groupLeaderReport, electionTicks int) {
	if before != nil {
		for _, h := range before.copyHistories {
			id := h.latest.GetReplicaId()
			if slices.Contains(n.GetLagging(), id) || slices.Contains(n.GetConfState().GetLearners(), id) {
				n.copyHistories = append(n.copyHistories, h)
			}
		}
	}

	for _, c := range n.GetCopies() {
		h := n.copyHistoryOf(c.GetReplicaId())
		if h == nil {
			h = &copyHistory{firstTerm: n.GetTerm(), replicaBytes: max(n.GetReplicaBytes(), copyBytesMin)}
			n.copyHistories = append(n.copyHistories, h)
		}

		// Later values of replica_bytes would include the log that the leader keeps for this copy.
		h.replicaBytes = max(h.replicaBytes, n.GetBytes())
		h.addReport(c, n.GetTerm())
		h.checkLag(n.receivedTick, copyLagCheckElectionTimeouts*electionTicks)
	}
}

func (n *groupLeaderReport) copyHistoryOf(replica uint64) *copyHistory {
	for _, h := range n.copyHistories {
		if h.latest.GetReplicaId() == replica {
			return h
		}
	}
	return nil
}

func (h *copyHistory) addReport(c *raftv1.ReplicaCopy, term uint64) {
	counted := h.latest
	if term != h.latestTerm {
		counted = nil
	}

	h.snapshotBytes += c.GetSnapshotBytes() - min(c.GetSnapshotBytes(), counted.GetSnapshotBytes())
	h.overruns += c.GetOverruns() - min(c.GetOverruns(), counted.GetOverruns())
	if c.GetSnapshotBytes() > counted.GetSnapshotBytes() {
		h.lagAtCheck = 0 // lags before and after a snapshot cannot be compared
	}
	h.latest, h.latestTerm = c, term
}

func (h *copyHistory) checkLag(nowTicks, intervalTicks int) {
	lag := h.latest.GetLagEntries()
	switch {
	case lag == 0:
		return
	case h.lagAtCheck == 0: // the first interval starts
	case nowTicks-h.lagCheckTick < intervalTicks:
		return
	case lag > h.lagAtCheck:
		h.lagIncreases++
	default:
		h.lagIncreases, h.overruns, h.snapshotBytes = 0, 0, 0
	}
	h.lagCheckTick, h.lagAtCheck = nowTicks, lag
}

func (h *copyHistory) isRepeatedByNewLeaders() bool {
	return h.latestTerm > h.firstTerm && h.snapshotBytes/copySizeMultipleMax > h.replicaBytes
}

// cannotKeepUp accepts a nil receiver.
func (h *copyHistory) cannotKeepUp() bool {
	return h != nil && (max(h.overruns, h.lagIncreases) >= copyDelaysMax || h.isRepeatedByNewLeaders())
}

// reportSlowCopies adds a health finding for each member whose copy cannot keep up with the writes.
func (l *leaderPlanner) reportSlowCopies(report *groupLeaderReport) {
	id := raftcore.GroupID(report.GetGroupId())
	for _, replica := range report.GetLagging() {
		h := report.copyHistoryOf(replica)
		if !h.cannotKeepUp() || report.snapshotRefusal(raftcore.ReplicaID(replica)) != nil {
			continue
		}

		g, _ := l.clusterMetadata.Group(id)
		name, node, known := describeMember(id, g, replica)
		if !known || !l.controller.isAlive(node) {
			continue
		}

		why := fmt.Sprintf("clients write faster than the leader (node %d) copies, so the copy does not end",
			report.leaderNode)
		if h.isRepeatedByNewLeaders() {
			why = fmt.Sprintf("changing leaders have sent more than %d times the replica's size, because "+
				"clients or compaction keep replacing the copied records", copySizeMultipleMax)
		}

		l.addHealthFinding(actors.Finding{
			Kind:  healthkind.CopyTooSlow,
			Node:  node,
			Group: id,
			What:  fmt.Sprintf("the copy of %s to node %d cannot keep up with the writes", name, node),
			Why:   why,
			Try: fmt.Sprintf("slow down or pause the producers until the copy has ended, for example with "+
				"mrctl user quota --all --append RATE (to limit one user, replace --all with the name). "+
				"If --snapshot-rate is below the write rate, raise it "+
				"on node %d and on the nodes of the other replicas instead", node),
		})
	}
}
