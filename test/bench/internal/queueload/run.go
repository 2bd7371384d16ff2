package queueload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

var scenarios = map[string]func(*scenario) error{
	"idleWorkers": (*scenario).measureIdleWorkers,
	"backlogs":    (*scenario).measureBacklogs,
	"idleQueues":  (*scenario).measureIdleQueues,
	"http":        (*scenario).measureBesideHTTPWorkers,
	"delayed":     (*scenario).measureBesideDelayedJobs,
	"outage":      (*scenario).measureOutage,
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	var config localcluster.Config
	var selected []string
	all := []string{"idleWorkers", "backlogs", "idleQueues", "http", "delayed", "outage"}

	f := harness.NewFlags("queue-load", &config.Bin)
	f.List(&selected, "scenarios", all, "scenarios to run, each on a new cluster", all...)
	if err := f.Parse(args); err != nil {
		return err
	}

	var table harness.Table
	defer func() { fmt.Print(table.Markdown("Queues at scale", "Measurement", "Goal", "Result", "Met")) }()

	for _, name := range selected {
		err := harness.WithNodes(ctx, config, func(c *localcluster.Cluster) error {
			return runScenario(ctx, c, &table, scenarios[name])
		})
		if err != nil {
			return fmt.Errorf("scenario %s: %w", name, err)
		}
	}
	return nil
}

// scenario is one run on a new cluster.
type scenario struct {
	*client.Client
	cluster *localcluster.Cluster
	table   *harness.Table

	// The error of a background task ends ctx.
	ctx   context.Context
	fail  context.CancelCauseFunc
	tasks sync.WaitGroup
}

func runScenario(
	ctx context.Context, c *localcluster.Cluster, table *harness.Table, measure func(*scenario) error,
) (err error) {
	s := &scenario{cluster: c, table: table}
	s.Client, err = client.Open(client.Config{
		Addrs: strings.Split(c.ClientAddrsFlagValue(), ","), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}

	s.ctx, s.fail = context.WithCancelCause(ctx)
	err = errors.Join(measure(s), context.Cause(s.ctx))
	s.fail(nil)
	s.tasks.Wait()
	return errors.Join(err, s.Close())
}

func (s *scenario) inBackground(task func() error) {
	s.tasks.Go(func() {
		if err := task(); err != nil {
			s.fail(err)
		}
	})
}

// startWorker runs a worker with a client of its own.
func (s *scenario) startWorker(queue string, parallel int, handler client.JobHandler) {
	s.inBackground(func() error {
		c, err := client.Open(client.Config{
			Addrs: []string{s.cluster.ClientAddr(1)}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		return errors.Join(c.WorkWith(s.ctx, queue, client.WorkConfig{Parallel: parallel}, handler), c.Close())
	})
}

// createQueue creates a topic and a queue of the same name, with the defaults of mrctl.
func (s *scenario) createQueue(name string, partitions uint32) error {
	if _, _, err := s.CreateTopic(s.ctx, name, partitions, harness.ServerCount); err != nil {
		return err
	}

	return s.mrctl("queue", "create", name, "--topic", name)
}

func (s *scenario) mrctl(args ...string) error {
	if out, err := s.cluster.MrctlCommand(s.ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
