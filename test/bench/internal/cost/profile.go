package cost

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	cpuProfileSeconds = 5

	// cpuProfileStepRequests is the number of requests between two checks of the clock.
	cpuProfileStepRequests = 300

	// allocationProfilePartitionsMax limits the workloads that get allocation profiles. Nodes that
	// record every allocation are too slow to run thousands of partitions.
	allocationProfilePartitionsMax = 1000
)

// profiler saves profiles of a warm cluster in files whose names start with prefix.
type profiler func(ctx context.Context, c *harness.Cluster, l *load, prefix string) error

// saveProfiles profiles this build's nodes. Each kind of profile has its own cluster, because
// recording every allocation would distort the CPU profile.
func saveProfiles(ctx context.Context, o *options, w workload) error {
	config := o.clusterConfig(o.builds[0])
	prefix := filepath.Join(o.profileDir, w.name)
	if err := profileNewCluster(ctx, config, w, prefix+"-cpu", profileCPU); err != nil {
		return fmt.Errorf("saving CPU profiles: %w", err)
	}

	if w.topics*w.partitionsPerTopic > allocationProfilePartitionsMax {
		return nil
	}

	config.Env = []string{"GODEBUG=memprofilerate=1"}
	if err := profileNewCluster(ctx, config, w, prefix+"-allocs", profileAllocations); err != nil {
		return fmt.Errorf("saving allocation profiles: %w", err)
	}
	return nil
}

func profileNewCluster(ctx context.Context, config harness.Config, w workload, prefix string, profile profiler) error {
	c, err := harness.Start(ctx, config)
	if err != nil {
		return err
	}

	err = withWarmCluster(ctx, c, w, func(l *load) error { return profile(ctx, c, l, prefix) })
	return errors.Join(err, c.Close())
}

func profileCPU(ctx context.Context, c *harness.Cluster, l *load, prefix string) error {
	return c.SaveCPUProfilesDuring(ctx, cpuProfileSeconds, prefix, func() error {
		if l.workload.isIdle() {
			return nil
		}

		for start := time.Now(); time.Since(start) < cpuProfileSeconds*time.Second; {
			if _, err := l.run(cpuProfileStepRequests * l.workload.batchesPerRequest); err != nil {
				return err
			}
		}
		return nil
	})
}

// profileAllocations saves heap profiles before and after the workload. A node's own delta profile
// would be inexact, because a heap profile is only as recent as the last garbage collection.
func profileAllocations(ctx context.Context, c *harness.Cluster, l *load, prefix string) error {
	if err := saveHeapProfiles(ctx, c, prefix+"-before"); err != nil {
		return err
	}

	var err error
	if l.workload.isIdle() {
		err = harness.Sleep(ctx, l.workload.idleTime)
	} else {
		_, err = l.run(l.workload.batches)
	}
	if err != nil {
		return err
	}

	return saveHeapProfiles(ctx, c, prefix+"-after")
}

func saveHeapProfiles(ctx context.Context, c *harness.Cluster, prefix string) error {
	for node := 1; node <= harness.ServerCount; node++ {
		if err := c.SaveProfile(ctx, node, "heap?gc=1", fmt.Sprintf("%s-node%d.prof", prefix, node)); err != nil {
			return err
		}
	}
	return nil
}
