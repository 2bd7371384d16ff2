package sweep

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/shard"
)

// Options selects the seeds of a sweep and the worker processes that run them.
type Options struct {
	SeedCount, FirstSeed uint64        // number of seeds to run, and the first seed
	WorkerCount          int           // number of worker processes
	MutationName         string        // name of the mutation to activate; empty for none
	WorkerBinary         string        // worker executable; empty means the current one
	SeedTimeout          time.Duration // 0 means SeedTimeoutDefault
	FaultNames           []string      // names of the fault kinds, indexed like Result.FaultCounts
	MirrorOnly           bool          // run only the mirror scenario
	RegistryOnly         bool          // run only the schema registry scenario
	QueuesOnly           bool          // run only the queue scenario
	QuiescedOnly         bool          // run only the scenario of reads from quiesced leaders
	TieringOnly          bool          // run only a scenario with tiered topics
	StoreOnly            bool          // run only the scenario of one store
	LikelyScenarioOnly   bool          // run only the scenario that is likely to detect the mutation, if any
	SeedCacheFile        string        // where the mutation test remembers its seeds; empty for nowhere
	MutationShard        shard.Shard   // the part of the mutations that the mutation test checks
	extraSeeds           []uint64      // seeds to run after the range
}

// scenarioFlag returns the flag that selects a single scenario, or "" if all scenarios run.
func (o Options) scenarioFlag() string {
	switch {
	case o.MirrorOnly:
		return "-mirror"
	case o.RegistryOnly:
		return "-registry"
	case o.QueuesOnly:
		return "-queues"
	case o.QuiescedOnly:
		return "-quiesced"
	case o.TieringOnly:
		return "-tiering"
	case o.StoreOnly:
		return "-store"
	case o.LikelyScenarioOnly:
		return "-likely"
	}
	return ""
}

func (o Options) allSeeds(yield func(uint64) bool) {
	for i := range o.SeedCount {
		if !yield(o.FirstSeed + i) {
			return
		}
	}
	slices.Values(o.extraSeeds)(yield)
}

// Run runs the simulations for a range of seeds and reports progress periodically. It stops early
// after failedSeedsMax failures or when ctx is done.
//
// Run uses worker processes, not goroutines. etcd/raft takes its timeouts from a global random
// source, so one process can run only one deterministic simulation at a time.
func Run(ctx context.Context, o Options, out, progress io.Writer) error {
	began := time.Now()
	lastProgress := began
	t := NewResultTotals(o)
	err := runWorkers(o, func(r Result) bool {
		t.Add(r)
		if r.Violation != "" {
			fmt.Fprintf(out, "seed %d: %s\n", r.Seed, r.Violation)
		}

		if now := time.Now(); now.Sub(lastProgress) >= progressInterval {
			lastProgress = now
			fmt.Fprintf(progress, "%d of %d seeds in %v, %d failed\n",
				t.seedCount, o.SeedCount, now.Sub(began).Round(time.Second), len(t.failedResults))
		}
		return len(t.failedResults) < failedSeedsMax && ctx.Err() == nil
	})

	if ctx.Err() != nil && t.seedCount < o.SeedCount {
		err = errors.Join(err, fmt.Errorf("interrupted after %d of %d seeds", t.seedCount, o.SeedCount))
	}

	t.Print(out, time.Since(began))
	return errors.Join(err, t.Err())
}

const progressInterval = 30 * time.Second

// failedSeedsMax is the number of failed seeds that ends a sweep. More would add little
// information.
const failedSeedsMax = 20

// runWorkers distributes the seeds to workers and passes each result to onResult, one at a time.
// Once that returns false, the workers only finish and report their current seeds.
func runWorkers(o Options, onResult func(Result) bool) error {
	seeds := make(chan uint64)
	results := make(chan Result)
	stop := make(chan struct{})
	var feeding, working sync.WaitGroup
	feeding.Go(func() {
		defer close(seeds)
		for s := range o.allSeeds {
			select {
			case seeds <- s:
			case <-stop:
				return
			}
		}
	})

	errs := make([]error, o.WorkerCount)
	for i := range errs {
		working.Go(func() { errs[i] = RunWorker(o, seeds, results) })
	}

	go func() {
		working.Wait()
		close(results)
	}()

	stopped := false
	for r := range results {
		if !onResult(r) && !stopped {
			stopped = true
			close(stop)
		}
	}

	if !stopped { // all workers have exited, so stop the goroutine that sends the seeds
		close(stop)
	}

	feeding.Wait()
	return errors.Join(errs...)
}
