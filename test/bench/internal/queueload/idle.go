package queueload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	workerCount, queueCount = 1000, 1000
	partitionCount          = 12
	cpuPercentGoal          = 5

	settleDuration  = 10 * time.Second
	measureDuration = 61 * time.Second // one cycle of an idle worker
)

func (s *scenario) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// measureCPU returns the percentage of a core that the busiest node uses.
func (s *scenario) measureCPU() (percent float64, err error) {
	if err := s.sleep(settleDuration); err != nil {
		return 0, err
	}

	var used [harness.ServerCount]time.Duration
	var nodes errgroup.Group
	for i := range used {
		nodes.Go(func() (err error) {
			pids := []int{s.cluster.PID(i + 1)}
			used[i], err = harness.MeasureCPU(pids, func() error { return s.sleep(measureDuration) })
			return err
		})
	}

	err = nodes.Wait()
	return 100 * max(used[0], used[1], used[2]).Seconds() / measureDuration.Seconds(), err
}

func refuseJob(context.Context, client.Job) error {
	return errors.Join(client.ErrStopWork, errors.New("an empty queue has delivered a job"))
}

func (s *scenario) measureIdleWorkers() error {
	if err := s.createQueue("jobs", partitionCount); err != nil {
		return err
	}
	for range workerCount {
		s.startWorker("jobs", 1, refuseJob)
		if err := s.sleep(5 * time.Millisecond); err != nil {
			return err
		}
	}

	percent, err := s.measureCPU()
	s.table.AddUpperLimitGoal("1,000 idle workers: CPU of the busiest node (%)", cpuPercentGoal, percent)
	return err
}

// createManyQueues creates queues that all read the topic "jobs".
func (s *scenario) createManyQueues() error {
	if _, _, err := s.CreateTopic(s.ctx, "jobs", partitionCount, harness.ServerCount); err != nil {
		return err
	}

	var calls errgroup.Group
	calls.SetLimit(16)
	for i := range queueCount {
		calls.Go(func() error {
			_, err := s.Queues().Create(s.ctx, fmt.Sprint("queue-", i), []string{"jobs"}, nil)
			return err
		})
	}
	return calls.Wait()
}

func (s *scenario) measureBacklogs() error {
	if err := s.createManyQueues(); err != nil {
		return err
	}
	appendToAll := func() error {
		for p := range partitionCount {
			if _, err := s.AppendOnce(s.ctx, "jobs", p, make([]client.Record, 10)...); err != nil {
				return err
			}
		}
		return nil
	}
	if err := appendToAll(); err != nil {
		return err
	}

	percent, err := s.measureCPU()
	if err != nil {
		return err
	}
	s.table.AddUpperLimitGoal("1,000 queues with a backlog: CPU of the busiest node (%)", cpuPercentGoal, percent)

	s.inBackground(func() (err error) {
		for err == nil {
			err = errors.Join(appendToAll(), s.sleep(time.Second))
		}
		return err
	})

	percent, err = s.measureCPU()
	s.table.AddUpperLimitGoal("The same, while the backlog grows every second (%)", cpuPercentGoal, percent)
	return err
}

func (s *scenario) measureIdleQueues() error {
	if err := s.createManyQueues(); err != nil {
		return err
	}
	for i := range queueCount {
		s.startWorker(fmt.Sprint("queue-", i), 1, refuseJob)
		if err := s.sleep(10 * time.Millisecond); err != nil {
			return err
		}
	}

	percent, err := s.measureCPU()
	s.table.Add("1,000 queues with an idle worker each: CPU of the busiest node (%)", "-",
		fmt.Sprintf("%.0f", percent), "-")
	return err
}
