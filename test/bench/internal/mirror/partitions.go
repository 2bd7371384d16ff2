package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// defaultQuietPeriod is the default of mrctl mirror promote --quiet.
const defaultQuietPeriod = 10 * time.Second

func (b *benchmark) runPartitions(ctx context.Context) error {
	wide, err := b.source.createTopic(ctx, "partitions", b.partitions, b.backlogMB*recordsPerMB)
	if err != nil {
		return err
	}

	return b.withTarget(ctx, wide, func(t *target) error {
		for _, phase := range []struct {
			name string
			run  func(context.Context) error
		}{
			{"during catch-up", t.startMirror},
			{"at 1 MB/s", func(ctx context.Context) error { return b.measureLag(ctx, t, manyPartitionsLagGoalMillis) }},
			{"after a restart", t.restartMirror},
		} {
			t.Logf("measuring %s", phase.name)
			if err := phase.run(ctx); err != nil {
				return err
			}

			peak, err := takePeakResidentBytes(t.copier.PID())
			if err != nil {
				return err
			}

			name := fmt.Sprintf("Copier's peak RSS %s, %d partitions, in MB", phase.name, b.partitions)
			b.goals.AddUpperLimitGoal(name, memoryGoalMB, peak/1e6)
		}

		t.Logf("promoting")
		p, err := t.promote(ctx, defaultQuietPeriod)
		if err != nil {
			return err
		}
		b.reportPromotions(b.partitions, p)

		t.Logf("measuring without the mirror")
		return b.measureDirectLatency(ctx, t)
	})
}

// restartMirror adds records to every partition while the copier is down. Their arrival shows that
// the new copier has compared every partition with the source.
func (t *target) restartMirror(ctx context.Context) error {
	err := errors.Join(t.killCopier(), t.source.fill(ctx, t.topic, 10*t.topic.partitions))
	if err != nil {
		return err
	}
	return t.startMirror(ctx)
}

// takePeakResidentBytes returns the peak RSS of a process, and resets it.
func takePeakResidentBytes(pid int) (float64, error) {
	usage, err := harness.ReadResourceUsage([]int{pid})
	if err != nil {
		return 0, err
	}

	const resetPeak = "5" // see proc_pid_clear_refs(5)
	return usage.PeakResidentBytes, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte(resetPeak), 0)
}
