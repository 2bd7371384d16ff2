package queueload

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

const (
	outageJobCount = 100_000
	outageDuration = 2 * time.Minute
	drainTimeout   = 10 * time.Minute
)

// measureOutage lets all jobs fail for a while, once a tenth of them has succeeded.
func (s *scenario) measureOutage() error {
	const partitions, batchRecords = 4, 100
	if err := s.createQueue("jobs", partitions); err != nil {
		return err
	}
	for i := range outageJobCount / batchRecords {
		if _, err := s.AppendOnce(s.ctx, "jobs", i%partitions, make([]client.Record, batchRecords)...); err != nil {
			return err
		}
	}

	var isDone [partitions][outageJobCount / partitions]atomic.Bool
	var done, failures, outageEndMillis atomic.Int64
	for range 4 {
		s.startWorker("jobs", 50, func(_ context.Context, job client.Job) error {
			if time.Now().UnixMilli() < outageEndMillis.Load() {
				failures.Add(1)
				return errors.New("the service is down")
			}

			if !isDone[job.Partition][job.Offset].Swap(true) && done.Add(1) == outageJobCount/10 {
				outageEndMillis.Store(time.Now().Add(outageDuration).UnixMilli())
			}
			return nil
		})
	}

	dead, err := s.awaitDrained()
	if err != nil {
		return err
	}
	if err := s.mrctl("queue", "retry", "jobs"); err != nil {
		return err
	}

	_, err = s.awaitDrained()
	s.table.Add("100,000 jobs and an outage of 2 minutes: failed attempts and dead jobs", "-",
		fmt.Sprint(failures.Load(), " and ", dead), "-")
	s.table.AddUpperLimitGoal("The same: jobs not done after one retry", 0, float64(outageJobCount-done.Load()))
	return err
}

// awaitDrained returns the number of dead jobs, once no other is left.
func (s *scenario) awaitDrained() (int64, error) {
	for began := time.Now(); time.Since(began) < drainTimeout; {
		resp, err := s.Queues().Describe(s.ctx, "jobs")
		if err := errors.Join(err, s.sleep(time.Second)); err != nil {
			return 0, err
		}

		dead, isDrained := int64(0), true
		for _, p := range resp.GetPartitions() {
			dead += p.GetDead()
			isDrained = isDrained && p.GetError() == "" && p.GetStartOffset() == p.GetHighWatermark()
		}
		if isDrained {
			return dead, nil
		}
	}
	return 0, fmt.Errorf("jobs are left after %v", drainTimeout)
}
