package sweep

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// Options selects the seeds of a sweep and the worker processes that run them.
type Options struct {
	Seeds, From uint64        // number of seeds, and the first one
	Jobs        int           // number of worker processes
	Bug         string        // one that is planted
	Binary      string        // what to run workers of; empty = this one
	SeedTimeout time.Duration // 0 = SeedTimeoutDefault
	FaultNames  []string      // one for each element of Result.Fired
}

// Run runs many seeds in several processes: etcd/raft draws its timeouts from a variable of the process, so
// that each can hold one world at a time. It ends early when enough have failed, or with ctx, and says now and then how
// far it is.
func Run(ctx context.Context, o Options, out, progress io.Writer) error {
	began := time.Now()
	said := began
	t := NewTotal(o)
	err := farm(o, func(r Result) bool {
		t.Add(r)
		if r.Violation != "" {
			fmt.Fprintf(out, "seed %d: %s\n", r.Seed, r.Violation)
		}
		if now := time.Now(); now.Sub(said) >= progressInterval {
			said = now
			fmt.Fprintf(progress, "%d of %d seeds in %v, %d failed\n", t.seeds, o.Seeds, now.Sub(began).Round(time.Second), len(t.failed))
		}
		return len(t.failed) < failuresMax && ctx.Err() == nil
	})
	if ctx.Err() != nil && t.seeds < o.Seeds {
		err = errors.Join(err, fmt.Errorf("interrupted after %d of %d seeds", t.seeds, o.Seeds))
	}
	t.Print(out, time.Since(began))
	return errors.Join(err, t.Err())
}

const progressInterval = 30 * time.Second

// failuresMax ends a sweep: more of the same say nothing new.
const failuresMax = 20

// farm hands the seeds out to workers, and their results to take, one at a time, until it returns false.
func farm(o Options, take func(Result) bool) error {
	seeds, results := make(chan uint64), make(chan Result)
	stop := make(chan struct{})
	var feeding, working sync.WaitGroup
	feeding.Go(func() {
		defer close(seeds)
		for s := o.From; s < o.From+o.Seeds; s++ {
			select {
			case seeds <- s:
			case <-stop:
				return
			}
		}
	})
	errs := make([]error, o.Jobs)
	for i := range errs {
		working.Go(func() { errs[i] = RunWorker(o, seeds, results) })
	}
	go func() {
		working.Wait()
		close(results)
	}()
	stopped := false
	for r := range results {
		if !stopped && !take(r) {
			stopped = true
			close(stop)
		}
	}
	if !stopped { // all workers are done, or have died and leave seeds behind
		close(stop)
	}
	feeding.Wait()
	return errors.Join(errs...)
}
