package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	retryWaitMax = time.Minute
	retryDelay   = 20 * time.Millisecond
)

type step = func(context.Context) error

// operation is the work of a case. A sample repeats its three steps, and times only run. The step
// after checks the result and restores the fixture. before and after may be nil.
type operation struct{ before, run, after step }

// withSetup returns the operation with further untimed steps at its start.
func (o operation) withSetup(steps ...step) operation {
	o.before = sequence(sequence(steps...), o.before)
	return o
}

// withCleanup returns the operation with further untimed steps at its end.
func (o operation) withCleanup(steps ...step) operation {
	o.after = sequence(o.after, sequence(steps...))
	return o
}

// do runs the whole operation once, as a step of another operation or of a fixture.
func (o operation) do(ctx context.Context) error { return sequence(o.before, o.run, o.after)(ctx) }

// fresh returns an operation that is planned again for each repetition, so that it can use new
// names or the results of its setup.
func fresh(plan func() operation) operation {
	var current operation
	return operation{
		before: func(ctx context.Context) error {
			current = plan()
			return sequence(current.before)(ctx)
		},
		run:   func(ctx context.Context) error { return current.run(ctx) },
		after: func(ctx context.Context) error { return sequence(current.after)(ctx) },
	}
}

// backgroundOp returns an operation that starts work, and is timed until await returns. Stopping the
// work is not timed. If the work ends by itself, await is canceled, so that the case fails with the
// work's error instead of waiting for a result that cannot come.
func backgroundOp(work, await step) operation {
	var stop func() error
	return operation{
		run: func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			var working errgroup.Group
			working.Go(func() error {
				defer cancel()
				return work(ctx)
			})
			stop = func() error {
				cancel()
				return working.Wait()
			}

			if err := await(ctx); err != nil {
				return errors.Join(err, stop())
			}
			return nil
		},
		after: func(context.Context) error { return stop() },
	}
}

// sequence returns a step that runs the steps until one fails. It skips nil steps.
func sequence(steps ...step) step {
	return func(ctx context.Context) error {
		for _, s := range steps {
			if s == nil {
				continue
			}
			if err := s(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// concurrently returns a step that runs all the steps at the same time, and cancels them when one
// fails.
func concurrently(steps ...step) step {
	return func(ctx context.Context) error {
		group, ctx := errgroup.WithContext(ctx)
		for _, s := range steps {
			group.Go(func() error { return s(ctx) })
		}
		return group.Wait()
	}
}

// once returns a step that does nothing after its first success.
func once(s step) step {
	isDone := false
	return func(ctx context.Context) error {
		if isDone {
			return nil
		}

		err := s(ctx)
		isDone = err == nil
		return err
	}
}

// eventually returns a step that repeats s until it succeeds, gets a Kafka error that is not
// retriable, or has failed for retryWaitMax.
func eventually(s step) step { return poll(retryDelay, s) }

// poll is like eventually with another delay between the attempts.
func poll(delay time.Duration, s step) step {
	return func(ctx context.Context) error {
		for start := time.Now(); ; {
			err := s(ctx)
			kafkaErr, isKafkaErr := errors.AsType[*kerr.Error](err)
			if err == nil || isKafkaErr && !isRetriable(kafkaErr) || time.Since(start) > retryWaitMax ||
				harness.Sleep(ctx, delay) != nil {
				return err
			}
		}
	}
}

// isRetriable also accepts CONCURRENT_TRANSACTIONS, which clients retry although the protocol does
// not list it as retriable.
func isRetriable(err *kerr.Error) bool { return err.Retriable || err == kerr.ConcurrentTransactions }

// checkCount returns an error if a result lacks items. Further items are allowed, because a list
// can also hold those of the steady producer and of internal topics.
func checkCount(items string, got, want int) error {
	if got < want {
		return fmt.Errorf("the result has %d %s, want %d", got, items, want)
	}
	return nil
}

// require returns an error unless a condition holds for a result.
func require(holds bool, condition string, result any) error {
	if !holds {
		return fmt.Errorf("the result is %+v, want %s", result, condition)
	}
	return nil
}

// generate returns the values of item for 0 to count-1.
func generate[T any](count int, item func(i int) T) []T {
	items := make([]T, count)
	for i := range items {
		items[i] = item(i)
	}
	return items
}

// convert returns the value of f for each item.
func convert[From, To any](items []From, f func(From) To) []To {
	return generate(len(items), func(i int) To { return f(items[i]) })
}

func numberedNames(prefix string, count int) []string {
	return generate(count, func(i int) string { return fmt.Sprintf("%s-%05d", prefix, i) })
}

func partitionNumbers(count int) []int32 {
	return generate(count, func(i int) int32 { return int32(i) })
}
