package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	lightProduceBatches = 15_000
	lightBacklogBatches = 50_000
	lightConsumePasses  = 3

	// A cluster is warm when warmRunsMin runs in a row have not lowered its CPU time per batch by
	// warmGainMin.
	warmRunsMin   = 3
	warmGainMin   = 0.02
	warmupRunsMax = 40
)

// lightClient creates a topic, and returns a client for it.
func (c *cluster) lightClient(ctx context.Context, name string) (*cost.LightClient, error) {
	if err := c.createTopics(ctx, topic{name: name, partitions: defaultPartitions}); err != nil {
		return nil, err
	}
	return cost.NewLightClient(ctx, c.admin, cost.DefaultShape(), name)
}

// measureBatches measures a run of a light client, which returns its number of batches.
func (c *cluster) measureBatches(client *cost.LightClient, run func() (int, error)) (metrics, error) {
	batches, began := 0, time.Now()
	cpu, err := harness.MeasureCPU(c.PIDs, func() (err error) {
		batches, err = run()
		return err
	})
	return metrics{
		mbPerSecond:       float64(batches*client.BatchBytes()) / 1e6 / time.Since(began).Seconds(),
		serverCPUPerBatch: microsPerRecord(cpu, max(1, batches)),
	}, err
}

// warmUntilSteady repeats a step on each of its clusters until the CPU time per batch has stopped falling.
func (r *runner) warmUntilSteady(ctx context.Context, step benchmarkStep) error {
	for _, run := range pairStepsWithClusters([]benchmarkStep{step}) {
		lowest, steadyRuns := math.Inf(1), 0
		for i := 1; steadyRuns < warmRunsMin && r.warmup > 0; i++ {
			if i > warmupRunsMax {
				return errors.New("the CPU time per batch keeps falling")
			}

			m, err := r.measure(ctx, run, fmt.Sprint("warm-up ", i), r.scale)
			if err != nil {
				return err
			}

			if steadyRuns++; m[serverCPUPerBatch] < lowest*(1-warmGainMin) {
				lowest, steadyRuns = m[serverCPUPerBatch], 0
			}
		}
	}
	return nil
}

// prepareLightProducer gives each run a new topic, so that a long warm-up does not fill the disk.
func prepareLightProducer(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	clusters, err := r.sharedClusters(ctx)
	if err != nil {
		return nil, err
	}

	runs := 0
	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		runs++
		client, err := c.lightClient(ctx, fmt.Sprint("light-", runs))
		if err != nil {
			return nil, err
		}

		// The first write to a partition costs more than later ones.
		if _, err := client.Produce(ctx, 10*defaultPartitions); err != nil {
			return nil, err
		}

		m, err := c.measureBatches(client, func() (int, error) {
			return client.Produce(ctx, s.count(lightProduceBatches))
		})
		if err != nil {
			return nil, err
		}
		return m, errors.Join(client.Verify(ctx), deleteTopics(ctx, []*cluster{c}))
	}

	step := benchmarkStep{clusters: clusters, measure: measure}
	return []benchmarkStep{step}, r.warmUntilSteady(ctx, step)
}

func prepareLightConsumer(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	clusters, err := r.sharedClusters(ctx)
	if err != nil {
		return nil, err
	}

	clients := map[*cluster]*cost.LightClient{}
	if err := forEachCluster(clusters, func(c *cluster) (err error) {
		if clients[c], err = c.lightClient(ctx, "light-backlog"); err == nil {
			_, err = clients[c].Produce(ctx, r.scale.count(lightBacklogBatches))
		}
		return err
	}); err != nil {
		return nil, err
	}

	measure := func(ctx context.Context, c *cluster, _ scaleFactor) (metrics, error) {
		return c.measureBatches(clients[c], func() (total int, err error) {
			for pass, batches := 0, 0; pass < lightConsumePasses && err == nil; pass++ {
				batches, err = clients[c].Consume(ctx)
				total += batches
			}
			return total, err
		})
	}

	step := benchmarkStep{clusters: clusters, measure: measure}
	return []benchmarkStep{step}, r.warmUntilSteady(ctx, step)
}
