package dispatch

import (
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A report holds so much, as far as Limits do not say otherwise, and goes out so often.
const (
	reportsPerElectionTimeout = 5
	ledPerReportMax           = 1000 // groups; a node that leads more tells of them in turn
	failedPerReportMax        = 1000
	deletedPerReportMax       = 1000
	reasonBytesMax            = 256
	fileNameBytesMax          = 64
)

// reports tell the Controller, here or on another node, about this one.
type reports struct {
	*roster
	hearing *hearing
	// controller is nil after it has failed: the node goes on, and another one's takes over with leadership.
	controller *actor.PID
	// Where the next report goes on among the groups led here, the failed replicas and the corrupt ones.
	led, failed, corrupt int
	started              int64 // when the node started, by the steady clock
}

// report tells the node that leads the metadata group about this one.
func (r *reports) report(ctx actor.Context) {
	if r.hearing.now%max(1, r.electionTicks()/reportsPerElectionTimeout) != 0 {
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
		r.reported(ctx, st.Leader, rep)
		return
	}
	r.cfg.Sender.SendReport(st.Leader, rep)
}

func (r *reports) reported(ctx actor.Context, from raftcore.NodeID, rep *raftv1.NodeReport) {
	if r.controller != nil {
		ctx.Send(r.controller, &controller.Reported{From: from, Report: rep})
	}
}

func (r *reports) nodeReport() *raftv1.NodeReport {
	all := r.counted()
	rep := &raftv1.NodeReport{DiskStalled: all.stalled, LedCount: uint32(len(all.led)), FailedCount: uint32(len(all.failed))}
	for _, d := range r.deleted() {
		if len(rep.GetDeleted()) < r.cfg.Limits.DeletedPerReportMax {
			rep.Deleted = append(rep.Deleted, &raftv1.DeletedReplica{GroupId: uint64(d.Group), ReplicaId: uint64(d.Replica)})
		}
	}
	for _, h := range inTurn(all.led, &r.led, r.cfg.Limits.LedPerReportMax) {
		if st := h.Board.Load(); st.Standing().Leads != 0 { // still
			rep.Led = append(rep.Led, ledGroup(st))
		}
	}
	for _, h := range inTurn(all.failed, &r.failed, r.cfg.Limits.FailedPerReportMax) {
		rep.Failed = append(rep.Failed, failedReplica(h.Board.Load()))
	}
	rep.CorruptCount = uint32(len(all.corrupt))
	for _, h := range inTurn(all.corrupt, &r.corrupt, r.cfg.Limits.FailedPerReportMax) {
		if st := h.Board.Load(); st.Standing().Corrupt { // still
			rep.Corrupt = append(rep.Corrupt, &raftv1.CorruptReplica{
				GroupId: uint64(st.Group), ReplicaId: uint64(st.Replica), Damage: fmt.Sprintf("%.*s", fileNameBytesMax, st.Damage), Repairing: st.Repair == actors.Repairing})
		}
	}
	rep.DiskFull = r.cfg.Replica.Space.Level() != actors.SpaceEnough
	rep.DiskFreeBytes, rep.DiskBytes = r.cfg.Replica.Space.Bytes()
	if since := r.cfg.KnownSince; since > 0 {
		uptime := (r.cfg.clock.SteadyMillis() - r.started) / 1000 // downtime must not count towards finalizing an upgrade
		rep.KnownSeconds = uint64(max(0, min(uptime, r.cfg.Replica.Clock.NowMillis()/1000-since)))
	}
	return rep
}

// inTurn returns the next of all, at most so many, and notes where to go on.
func inTurn[T any](all []T, from *int, most int) []T {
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
	if st.Told { // else it is not settled, see raftcore.Core.Told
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
