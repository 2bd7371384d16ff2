package queued

import (
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
)

const failurePauseMax = 800 * time.Millisecond

// pacedWorker is a broken worker that slows down, as those of the client library do.
type pacedWorker struct {
	slowdown     queuecontrol.Slowdown
	resumeMillis int64

	// The check counts these by itself.
	failedJobs, pauses int
	failedMillis       int64
}

func (p *pacedWorker) recordFailures(jobs int, nowMillis int64) {
	for range jobs {
		p.slowdown.AddFailure()
	}
	p.resumeMillis = nowMillis + p.slowdown.NextPause(failurePauseMax).Milliseconds()

	p.failedJobs, p.failedMillis = p.failedJobs+jobs, nowMillis
	if p.failedJobs >= 5 {
		p.pauses++
	}
}

// pacedWorkLoop checks that the pauses start at 100 ms after five failures, and double.
func (w *Workload) pacedWorkLoop(t target, p *pacedWorker) {
	w.afterUpTo(200*time.Millisecond, func() { w.pacedWorkLoop(t, p) })
	if w.isDraining || w.NowMillis() < p.resumeMillis {
		return
	}

	if p.pauses > 0 {
		w.CountEvent(WorkerSlowedDown)
		want := min(100<<min(p.pauses-1, 10), failurePauseMax.Milliseconds())
		if paused := w.NowMillis() - p.failedMillis; paused < want {
			w.Failf("a failing worker does not slow down", "pause %d took %d ms, want %d", p.pauses, paused, want)
		}
	}
	w.runOnReplica(w.Leader(t.group), t, func(r replica) { r.reserve(broken, p) })
}
