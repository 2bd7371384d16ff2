package queueload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const delayedJobCount = 50_000

// post sends a request to node 1, and fails unless the response has the wanted status.
func (s *scenario) post(path string, want int) error {
	req, err := http.NewRequestWithContext(s.ctx, http.MethodPost, "http://"+s.cluster.HTTPAddr(1)+path, nil)
	if err != nil {
		return err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}

	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != want {
		err = fmt.Errorf("POST %s: %s: %s", path, resp.Status, body)
	}
	return errors.Join(err, resp.Body.Close())
}

// measureHTTPJob returns the median milliseconds for appending a job and receiving it over HTTP.
func (s *scenario) measureHTTPJob() (float64, error) {
	var millis []float64
	for range 200 {
		began := time.Now()
		if _, err := s.AppendOnce(s.ctx, "busy", 0, client.Record{}); err != nil {
			return 0, err
		}
		if err := s.post("/v1/queues/busy/receive?wait=10s", http.StatusOK); err != nil {
			return 0, err
		}
		millis = append(millis, time.Since(began).Seconds()*1000)
	}
	return harness.Median(millis), nil
}

func (s *scenario) measureBesideHTTPWorkers() error {
	if err := errors.Join(s.createQueue("busy", 1), s.createQueue("empty", partitionCount)); err != nil {
		return err
	}

	alone, err := s.measureHTTPJob()
	if err != nil {
		return err
	}

	for range workerCount {
		s.inBackground(func() error { return s.post("/v1/queues/empty/receive?wait=5m", http.StatusNoContent) })
	}
	if err := s.sleep(5 * time.Second); err != nil {
		return err
	}

	beside, err := s.measureHTTPJob()
	s.table.Add("A job over HTTP, alone and beside 1,000 waiting workers (ms)", "-",
		fmt.Sprintf("%.1f and %.1f", alone, beside), "-")
	return err
}

// measureBesideDelayedJobs uses the worst order: the worker starts after all jobs were appended.
func (s *scenario) measureBesideDelayedJobs() error {
	if err := s.createQueue("jobs", 1); err != nil {
		return err
	}

	// Each job has another due time, and so its own range.
	jobs := make([]client.Record, delayedJobCount)
	for i := range jobs {
		header := client.Header{Key: "multiraft.delay", Value: fmt.Appendf(nil, "%ds", 3600+i)}
		jobs[i] = client.Record{Value: make([]byte, 100), Headers: []client.Header{header}}
	}
	for batch := range slices.Chunk(jobs, 100) {
		if _, err := s.AppendOnce(s.ctx, "jobs", 0, batch...); err != nil {
			return err
		}
	}

	began := time.Now()
	offsets := make(chan int64, 1)
	s.startWorker("jobs", 1, func(_ context.Context, job client.Job) error {
		select {
		case offsets <- job.Offset:
		case <-s.ctx.Done():
		}
		return nil
	})

	for i, title := range []string{"The first due job", "The next due job"} {
		if _, err := s.AppendOnce(s.ctx, "jobs", 0, client.Record{}); err != nil {
			return err
		}

		select {
		case offset := <-offsets:
			if offset != int64(delayedJobCount+i) {
				return fmt.Errorf("the job at offset %d was delivered early", offset)
			}
		case <-s.ctx.Done():
			return s.ctx.Err()
		}

		s.table.Add(title+" behind 50,000 delayed ones (ms)", "-", fmt.Sprint(time.Since(began).Milliseconds()), "-")
		began = time.Now()
	}
	return nil
}
