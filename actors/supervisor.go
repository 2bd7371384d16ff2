package actors

import "github.com/asynkron/protoactor-go/actor"

// stopAndReportSupervisor is an actor supervisor that never restarts a child. A panic means that an
// invariant is broken, so the child's state cannot be trusted. The supervisor stops the child and
// calls report on the parent's goroutine.
type stopAndReportSupervisor struct {
	report func(child *actor.PID, reason any)
}

// NewStopAndReportSupervisor returns a supervisor strategy that stops a failed replica actor and
// calls report. protoactor's default strategy would restart the actor instead.
func NewStopAndReportSupervisor(report func(child *actor.PID, reason any)) actor.SupervisorStrategy {
	return &stopAndReportSupervisor{report}
}

// HandleFailure implements actor.SupervisorStrategy.
func (s *stopAndReportSupervisor) HandleFailure(
	_ *actor.ActorSystem, sup actor.Supervisor, child *actor.PID, _ *actor.RestartStatistics, reason, _ any,
) {
	sup.StopChildren(child)
	s.report(child, reason)
}
