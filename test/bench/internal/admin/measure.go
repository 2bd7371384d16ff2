package admin

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	sampleTimeMax     = 2 * time.Minute
	sampleAttemptsMax = 3
)

// sample is the result of one case on one system, at one size and in one round.
type sample struct {
	millis    float64 // median time of the operation
	cpuMillis float64 // mean CPU time of the servers per operation, the steady producer's included

	// These are the steady producer's slowest writes during the operations, and before the round's
	// first case. The first is 0 if no write overlapped an operation.
	writeMillis, writeAloneMillis float64
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

// timing is the result of repeating an operation.
type timing struct {
	runs    []interval
	cpuTime time.Duration
}

// repeat runs a case at least once, and until the duration has passed.
func repeat(ctx context.Context, f *fixture, c benchCase, duration time.Duration) (t timing, _ error) {
	ctx, cancel := context.WithTimeout(ctx, duration+sampleTimeMax)
	defer cancel()

	op := c.plan(f)
	timedRun := func(ctx context.Context) error {
		f.sent.reset()
		cpuBefore, err := f.cpuTime()
		if err != nil {
			return err
		}

		start := time.Now()
		if err := op.run(ctx); err != nil {
			return err
		}
		t.runs = append(t.runs, interval{start, time.Now()})

		cpuAfter, err := f.cpuTime()
		t.cpuTime += cpuAfter - cpuBefore
		return errors.Join(err, f.sent.check(c.requests()))
	}

	// The duration counts from the first run, because the first setup can be long.
	for len(t.runs) == 0 || time.Since(t.runs[0].start) < duration {
		if err := sequence(op.before, timedRun, op.after)(ctx); err != nil {
			return timing{}, err
		}
	}
	return t, nil
}

// repeatWithRetries discards an attempt that gets a retriable Kafka error, such as after a leader
// change, and starts again.
func repeatWithRetries(ctx context.Context, f *fixture, c benchCase, duration time.Duration) (timing, error) {
	for attempt := 1; ; attempt++ {
		t, err := repeat(ctx, f, c, duration)
		kafkaErr, isKafkaErr := errors.AsType[*kerr.Error](err)
		if !isKafkaErr || !isRetriable(kafkaErr) || attempt == sampleAttemptsMax {
			return t, err
		}

		f.Logf("%s: discarding an attempt: %v", c.name, err)
		if err := f.settle(ctx); err != nil {
			return timing{}, err
		}
	}
}

// measure takes one sample of each case beside a steady producer, and passes each sample or failure
// to record.
func measure(
	ctx context.Context, f *fixture, cases []benchCase, duration time.Duration, record func(benchCase, sample, error),
) error {
	producer, err := startSteadyProducer(ctx, f.steady)
	if err != nil {
		return err
	}
	defer producer.stop()

	start := time.Now()
	if err := harness.Sleep(ctx, duration); err != nil {
		return err
	}
	alone, err := producer.slowestDuring(interval{start, time.Now()})
	if err != nil {
		return err
	}

	for _, c := range cases {
		t, err := repeatWithRetries(ctx, f, c, duration)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			record(c, sample{}, err)
			continue
		}

		slowest, err := producer.slowestDuring(t.runs...)
		if err != nil {
			return err
		}
		record(c, newSample(c, t, slowest, alone), nil)
	}
	return nil
}

func newSample(c benchCase, t timing, slowestWrite, slowestWriteAlone time.Duration) sample {
	millis := harness.Values(t.runs, func(i interval) float64 { return toMillis(i.duration()) })
	s := sample{
		millis:           harness.Median(millis),
		cpuMillis:        toMillis(t.cpuTime) / float64(len(t.runs)),
		writeMillis:      toMillis(slowestWrite),
		writeAloneMillis: toMillis(slowestWriteAlone),
	}
	if c.timesWrite {
		s.millis = s.writeMillis
	}
	return s
}
