package dispatch

import (
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Frequency and size limits of status reports. Limits can override the three per-report counts.
const (
	reportsPerElectionTimeout = 5
	ledPerReportMax           = 1000 // with more led groups, successive reports rotate through them
	failedPerReportMax        = 1000
	deletedPerReportMax       = 1000
	reasonBytesMax            = 256
	fileNameBytesMax          = 64
)

// reporter sends this node's status to the active Controller, which may be local or remote.
type reporter struct {
	*routerState
	liveness *livenessTracker
	// controller is nil after the local Controller has failed. The node keeps running, and another
	// node's Controller takes over when metadata leadership moves.
	controller *actor.PID
	// Positions at which the next report continues in the lists of led, failed and corrupt
	// replicas.
	nextLed, nextFailed, nextCorrupt int
	startedAt                        int64 // node start time in milliseconds of the monotonic clock
}

// report sends this node's status to the metadata leader, if a report is due.
func (r *reporter) report(ctx actor.Context) {
	if r.liveness.now%max(1, r.electionTicks()/reportsPerElectionTimeout) != 0 {
		return
	}
	h := r.groups[raftcore.MetadataGroup]
	if h == nil {
		return
	}
	st := h.Board.Load()
	if st == nil || st.Leader == 0 {
		return
	}
	rep := r.nodeReport()
	if st.Leader == r.cfg.Replica.Node {
		r.forwardToController(ctx, st.Leader, rep)
		return
	}
	r.cfg.Sender.SendReport(st.Leader, rep)
}

func (r *reporter) forwardToController(ctx actor.Context, from raftcore.NodeID, rep *raftv1.NodeReport) {
	if r.controller != nil {
		ctx.Send(r.controller, &controller.Reported{From: from, Report: rep})
	}
}

func (r *reporter) nodeReport() *raftv1.NodeReport {
	all := r.summarize()
	rep := &raftv1.NodeReport{DiskStalled: all.stalled, LedCount: uint32(len(all.led)), FailedCount: uint32(len(all.failed))}
	for _, d := range r.deleted() {
		if len(rep.GetDeleted()) < r.cfg.Limits.DeletedPerReportMax {
			rep.Deleted = append(rep.Deleted, &raftv1.DeletedReplica{GroupId: uint64(d.Group), ReplicaId: uint64(d.Replica)})
		}
	}
	for _, h := range nextInRotation(all.led, &r.nextLed, r.cfg.Limits.LedPerReportMax) {
		if st := h.Board.Load(); st.Standing().Leads != 0 { // it may have changed since the summary
			rep.Led = append(rep.Led, ledGroup(st))
		}
	}
	for _, h := range nextInRotation(all.failed, &r.nextFailed, r.cfg.Limits.FailedPerReportMax) {
		rep.Failed = append(rep.Failed, failedReplica(h.Board.Load()))
	}
	rep.CorruptCount = uint32(len(all.corrupt))
	for _, h := range nextInRotation(all.corrupt, &r.nextCorrupt, r.cfg.Limits.FailedPerReportMax) {
		if st := h.Board.Load(); st.Standing().Corrupt { // it may have changed since the summary
			rep.Corrupt = append(rep.Corrupt, &raftv1.CorruptReplica{
				GroupId: uint64(st.Group), ReplicaId: uint64(st.Replica), Damage: fmt.Sprintf("%.*s", fileNameBytesMax, st.Damage), Repairing: st.Repair == actors.Repairing})
		}
	}
	rep.DiskFull = r.cfg.Replica.Space.Level() != actors.SpaceEnough
	rep.DiskFreeBytes, rep.DiskBytes = r.cfg.Replica.Space.Bytes()
	if since := r.cfg.KnownSince; since > 0 {
		// Downtime must not count towards finalizing an upgrade.
		uptime := (r.cfg.clock.SteadyMillis() - r.startedAt) / 1000
		rep.KnownSeconds = uint64(max(0, min(uptime, r.cfg.Replica.Clock.NowMillis()/1000-since)))
	}
	return rep
}

// nextInRotation returns up to most elements of all, starting at *from and wrapping around. It
// advances *from past them.
func nextInRotation[T any](all []T, from *int, most int) []T {
	some := make([]T, min(len(all), most))
	for i := range some {
		some[i] = all[(*from+i)%len(all)]
	}
	*from += len(some)
	return some
}

func failedReplica(st *actors.Status) *raftv1.FailedReplica {
	f := &raftv1.FailedReplica{GroupId: uint64(st.Group), ReplicaId: uint64(st.Replica), Reason: fmt.Sprintf("%.*s", reasonBytesMax, st.Failure)}
	if st.Retired() {
		f.Damage = fmt.Sprintf("%.*s", reasonBytesMax, st.Damage)
	}
	return f
}

func ledGroup(st *actors.Status) *raftv1.LedGroup {
	g := &raftv1.LedGroup{
		GroupId: uint64(st.Group), Term: st.Term, LeaderId: uint64(st.Replica), Waits: st.Waits.String(),
		ConfState: &raftv1.ConfState{Voters: replicaNumbers(st.VoterIDs), Learners: replicaNumbers(st.LearnerIDs), VotersOutgoing: replicaNumbers(st.OutgoingIDs)},
	}
	if st.Told { // until then the target is not settled; see raftcore.Core.Told
		g.TargetId = st.FollowedTarget
	}
	for _, p := range st.Progress {
		if p.Replica != st.Replica && !p.CaughtUp(st.Commit) {
			g.Lagging = append(g.Lagging, uint64(p.Replica))
		}
	}
	return g
}

func replicaNumbers(ids []raftcore.ReplicaID) []uint64 {
	all := make([]uint64, len(ids))
	for i, id := range ids {
		all[i] = uint64(id)
	}
	return all
}
