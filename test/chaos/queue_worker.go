package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A queue worker is this same program, started with the environment variable workerProcessEnvVar.
// It prints one line per event on stdout:
//
//	done PARTITION OFFSET       the worker is about to accept the job
//	confirmed PARTITION OFFSET  the leader confirmed the accept
const (
	workerProcessEnvVar = "MULTIRAFT_CHAOS_WORKER" // its value is the list of Kafka addresses
	jobsPerPollMax      = 100
	jobsPerFailure      = 10 // one job in this many fails its first attempt
	// workDuration is how long a worker holds its jobs, so that kills find locked records.
	workDuration = 20 * time.Millisecond
)

func newFastRetryClient(addrs string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(addrs, ",")...), kgo.MetadataMinAge(pollInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return pollInterval }))...)
}

// queueWorker is a share consumer that waits for the results of its acknowledgements.
type queueWorker struct {
	mu          sync.Mutex
	isConfirmed map[int32]bool // by partition, for the current poll
}

func runWorkerProcess(addrs string) error {
	w := &queueWorker{isConfirmed: map[int32]bool{}}
	cl, err := newFastRetryClient(addrs, kgo.ShareGroup(queueName), kgo.ConsumeTopics(queueTopic),
		kgo.ShareMaxRecords(jobsPerPollMax), kgo.FetchMaxWait(2*pollInterval), kgo.ShareAckCallback(w.recordResults))
	if err != nil {
		return err
	}
	defer cl.Close()

	ctx, cancel := context.WithTimeout(context.Background(), scenarioTimeMax)
	defer cancel()

	for err == nil {
		err = w.pollAndAcknowledge(ctx, cl)
	}
	return err
}

func (w *queueWorker) recordResults(_ *kgo.Client, results kgo.ShareAckResults) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, r := range results {
		wasConfirmed, hasResult := w.isConfirmed[r.Partition]
		w.isConfirmed[r.Partition] = r.Err == nil && (wasConfirmed || !hasResult)
	}
}

func (w *queueWorker) pollAndAcknowledge(ctx context.Context, cl *kgo.Client) error {
	// Fetches fail while nodes are down. The scenario detects a lack of progress.
	records := cl.PollFetches(ctx).Records()
	if err := sleepWithContext(ctx, workDuration); err != nil {
		return err
	}

	var done, failed []*kgo.Record
	for _, r := range records {
		switch {
		case string(r.Value) != fmt.Sprint(r.Offset):
			return fmt.Errorf("partition %d has %q at offset %d", r.Partition, r.Value, r.Offset)
		case r.Offset%jobsPerFailure == 0 && r.DeliveryCount() == 1:
			failed = append(failed, r)
		default:
			done = append(done, r)
		}
	}

	if err := printJobEvents("done", done); err != nil {
		return err
	}

	for _, r := range failed {
		r.Ack(kgo.AckRelease)
	}
	for _, r := range done {
		r.Ack(kgo.AckAccept)
	}

	if err := cl.FlushAcks(ctx); err != nil {
		return err
	}
	return printJobEvents("confirmed", w.takeConfirmed(done))
}

func (w *queueWorker) takeConfirmed(accepted []*kgo.Record) (confirmed []*kgo.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, r := range accepted {
		if w.isConfirmed[r.Partition] {
			confirmed = append(confirmed, r)
		}
	}

	clear(w.isConfirmed)
	return confirmed
}

func printJobEvents(event string, records []*kgo.Record) error {
	var lines []byte
	for _, r := range records {
		lines = fmt.Appendln(lines, event, r.Partition, r.Offset)
	}

	_, err := os.Stdout.Write(lines)
	return err
}
