package dispatch

import (
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

// These constants set the frequency and size of the status reports that a node sends to the
// Controller. Config.Limits can override the three size limits.
const (
	reportsPerElectionTimeout   = 5
	leaderReplicasPerReportMax  = 1000 // limit on the listed Raft groups that this node leads
	failedReplicasPerReportMax  = 1000
	deletedReplicasPerReportMax = 1000
	failureReasonBytesMax       = 256
	fileNameBytesMax            = 64
)

// statusReporter sends this node's status to the active Controller, which may be local or remote.
type statusReporter struct {
	*routerState
	liveness *livenessTracker
	// controller is the local Controller actor, or nil if that actor has failed. The node keeps
	// running without it. Another node's Controller takes over when metadata leadership moves.
	controller *actor.PID
	// A status report lists a limited number of the local leader replicas, failed replicas and
	// corrupt replicas. These indexes mark where each of the three lists continues in the next
	// report.
	nextLeaderReplicaIndex, nextFailedReplicaIndex, nextCorruptReplicaIndex int
	// node start time in milliseconds of the monotonic clock
	nodeStartedAtMillis int64
	// controllerTerm is the term of the metadata leader that was sent the latest report.
	controllerTerm uint64
	// Until repeatAllUntilTick, reports also list the leader replicas that have not changed.
	repeatAllUntilTick int
}

// sentLeaderReport records which status of a leader replica was last reported, and when.
type sentLeaderReport struct {
	status *actors.Status
	tick   int
}

func (r *routerState) reportIntervalTicks() int {
	return max(1, r.electionTimeoutTicks()/reportsPerElectionTimeout)
}

// sendReport sends this node's status to the metadata leader. messagesMayBeLost is true if an earlier
// report may not have arrived.
func (r *statusReporter) sendReport(ctx actor.Context, messagesMayBeLost bool) {
	h := r.replicasByGroup[raftcore.MetadataGroup]
	if h == nil {
		return
	}

	st := h.Status.Load()
	if st == nil || st.Leader == 0 {
		r.controllerTerm = 0
		return
	}

	// A new Controller starts with no reports, and discards those that arrive before its first
	// tick. Sending everything once would therefore not be enough.
	if messagesMayBeLost || st.Term != r.controllerTerm {
		leaders := len(r.refreshReplicaStatusCache().leaderReplicas)
		r.controllerTerm = st.Term
		r.repeatAllUntilTick = r.liveness.currentTick + r.leaderRefreshTicks(leaders)
	}

	rep := r.buildNodeReport()
	if st.Leader == r.cfg.Replica.Node {
		r.forwardToController(ctx, st.Leader, rep)
		return
	}
	r.cfg.Sender.SendReport(st.Leader, rep)
}

func (r *statusReporter) forwardToController(ctx actor.Context, from raftcore.NodeID, rep *raftv1.NodeReport) {
	if r.controller != nil {
		ctx.Send(r.controller, &controller.NodeReportReceived{From: from, Report: rep})
	}
}

func (r *statusReporter) buildNodeReport() *raftv1.NodeReport {
	all := r.refreshReplicaStatusCache()
	rep := &raftv1.NodeReport{
		DiskStalled: all.diskStalled,
		LedCount:    uint32(len(all.leaderReplicas)),
		FailedCount: uint32(len(all.failedReplicas)),

		CountsClientBytes: true,
	}

	for _, d := range r.unconfirmedDeletions() {
		if len(rep.GetDeleted()) < r.cfg.Limits.DeletedPerReportMax {
			rep.Deleted = append(rep.Deleted, &raftv1.DeletedReplica{
				GroupId:   uint64(d.Group),
				ReplicaId: uint64(d.Replica),
			})
		}
	}

	rep.Led = r.nextLeaderReplicaReports(all.leaderReplicas)

	for _, h := range nextRoundRobinBatch(all.failedReplicas, &r.nextFailedReplicaIndex,
		r.cfg.Limits.FailedPerReportMax) {
		rep.Failed = append(rep.Failed, newFailedReplicaReport(h.Status.Load()))
	}

	rep.CorruptCount = uint32(len(all.corruptReplicas))
	for _, h := range nextRoundRobinBatch(all.corruptReplicas, &r.nextCorruptReplicaIndex,
		r.cfg.Limits.FailedPerReportMax) {
		// Check again, because the replica may have been repaired or stopped since the list was
		// cached.
		if st := h.Status.Load(); st.Summarize().Corrupt {
			rep.Corrupt = append(rep.Corrupt, &raftv1.CorruptReplica{
				GroupId:   uint64(st.Group),
				ReplicaId: uint64(st.Replica),
				Damage:    fmt.Sprintf("%.*s", fileNameBytesMax, st.Damage),
				Repairing: st.Repair == actors.Repairing,
			})
		}
	}

	if r.cfg.PeerDelays != nil {
		rep.Delays = r.cfg.PeerDelays()
	}

	rep.LacksRemoteStorage = r.meta.RemoteStorage() != nil && r.cfg.Replica.LacksRemoteStorage()
	rep.DiskFull = r.cfg.Replica.Space.Level() != actors.DiskSpaceEnough
	rep.DiskFreeBytes, rep.DiskBytes = r.cfg.Replica.Space.Bytes()
	if since := r.cfg.KnownSince; since > 0 {
		// Report how long this node has run its new build. The cluster finalizes an upgrade
		// automatically once that time is long enough on all nodes. Cap the value at the uptime, so
		// that time during which the node was stopped does not count.
		uptime := (r.cfg.monotonicClock.SteadyMillis() - r.nodeStartedAtMillis) / 1000
		rep.KnownSeconds = uint64(max(0, min(uptime, r.cfg.Replica.Clock.NowMillis()/1000-since)))
	}

	rep.HoldsFinalization = r.meta.Version() < raftcore.LatestSupportedVersion &&
		(r.cfg.MayFinalize == nil || !r.cfg.MayFinalize(time.Duration(rep.GetKnownSeconds())*time.Second))

	return rep
}

// nextLeaderReplicaReports visits the next batch of leaders. It returns the reports of those that
// have changed, and of those whose last report is due for a refresh. Reads do not count as a change,
// because the refreshes are frequent enough for the Controller to measure their rate.
func (r *statusReporter) nextLeaderReplicaReports(leaders []leaderReplica) (reports []*raftv1.LedGroup) {
	now := r.liveness.currentTick
	for _, h := range nextRoundRobinBatch(leaders, &r.nextLeaderReplicaIndex, r.cfg.Limits.LedPerReportMax) {
		st := h.Status.Load()
		isFresh := now-h.lastLeaderReport.tick < r.leaderRefreshTicks(len(leaders))
		if st == h.lastLeaderReport.status && isFresh && now >= r.repeatAllUntilTick {
			continue
		}

		// Check again, because the replica may have lost leadership since the list was cached.
		if st.Summarize().Leads != 0 {
			h.lastLeaderReport = sentLeaderReport{st, now}
			reports = append(reports, newLeaderReplicaReport(st, h.ClientBytes.Load()))
		}
	}
	return reports
}

// leaderRefreshTicks returns the age at which the report of an unchanged leader replica is sent
// again. It is a third of the age at which the Controller of any release ignores the report, and
// long enough for five rotations through the given number of leaders.
func (r *statusReporter) leaderRefreshTicks(leaders int) int {
	return r.electionTimeoutTicks() * (1 + leaders/r.cfg.Limits.LedPerReportMax)
}

// nextRoundRobinBatch returns up to limit elements of all, starting at index *cursor and wrapping
// around. It advances *cursor past them.
func nextRoundRobinBatch[T any](all []T, cursor *int, limit int) []T {
	some := make([]T, min(len(all), limit))
	for i := range some {
		some[i] = all[(*cursor+i)%len(all)]
	}
	*cursor += len(some)
	return some
}

func newFailedReplicaReport(st *actors.Status) *raftv1.FailedReplica {
	f := &raftv1.FailedReplica{
		GroupId:   uint64(st.Group),
		ReplicaId: uint64(st.Replica),
		Reason:    fmt.Sprintf("%.*s", failureReasonBytesMax, st.Failure),
	}

	if st.Retired() {
		f.Damage = fmt.Sprintf("%.*s", failureReasonBytesMax, st.Damage)
	}
	return f
}

func newLeaderReplicaReport(st *actors.Status, clientBytes uint64) *raftv1.LedGroup {
	g := &raftv1.LedGroup{
		GroupId:  uint64(st.Group),
		Term:     st.Term,
		LeaderId: uint64(st.Replica),
		Waits:    st.Waits.String(),
		Bytes:    uint64(max(0, st.Bytes)),
		ConfState: &raftv1.ConfState{
			Voters:         replicaIDsToUint64(st.VoterIDs),
			Learners:       replicaIDsToUint64(st.LearnerIDs),
			VotersOutgoing: replicaIDsToUint64(st.OutgoingIDs),
		},
	}

	g.HasLockedJobs, g.ClientBytes = st.HasLockedJobs, clientBytes
	g.ReplicaBytes = diskspace.ReplicaBytes(st.Bytes, st.DeadBytes, uint64(st.FirstStoredIndex), uint64(st.Last))
	if st.Told {
		// Report the Raft group's desired membership as reached only after a majority of the
		// members have durably recorded that membership.
		g.TargetId = st.FollowedTarget
	}

	for _, p := range st.Progress {
		if !p.InSync {
			g.Lagging = append(g.Lagging, uint64(p.Replica))
		}
	}

	for _, c := range st.Copies {
		g.Copies = append(g.Copies, &raftv1.ReplicaCopy{
			ReplicaId:     uint64(c.Replica),
			SnapshotBytes: c.SnapshotBytes,
			Overruns:      c.Overruns,
			LagEntries:    c.LagEntries,
		})
	}

	for _, refusal := range st.SnapshotRefusals {
		g.SnapshotRefusals = append(g.SnapshotRefusals, refusal.Report())
	}
	return g
}

func replicaIDsToUint64(ids []raftcore.ReplicaID) []uint64 {
	all := make([]uint64, len(ids))
	for i, id := range ids {
		all[i] = uint64(id)
	}
	return all
}
