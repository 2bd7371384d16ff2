package harness

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
)

// RunInRotatingOrder calls run for each of the compared configurations (arms) in every round. It
// rotates their order, so that changes in the machine's speed affect all of them equally. It stops
// at the first error.
func RunInRotatingOrder(rounds, arms int, run func(round, arm int) error) error {
	for round := range rounds {
		for i := range arms {
			if err := run(round, (i+round)%arms); err != nil {
				return err
			}
		}
	}
	return nil
}

// Series holds the results of one of the compared configurations.
type Series[T any] struct {
	Name   string
	Rounds []*T // an element is nil if the run failed
}

// RunRounds measures each of the named configurations once per round, in rotating order. After a
// failed run the other runs continue, so the results are valid even if it returns an error.
func RunRounds[T any](
	ctx context.Context, rounds int, names []string, measure func(arm int) (*T, error),
) ([]Series[T], error) {
	all := make([]Series[T], len(names))
	for i, name := range names {
		all[i].Name = name
	}

	var failures error
	err := RunInRotatingOrder(rounds, len(names), func(round, arm int) error {
		result, err := measure(arm)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		run := fmt.Sprintf("%s, round %d", names[arm], round+1)
		if err != nil {
			log.Printf("%s FAILED: %v", run, err)
			failures = errors.Join(failures, fmt.Errorf("%s: %w", run, err))
			result = nil
		} else {
			log.Printf("%s: %+v", run, *result)
		}

		all[arm].Rounds = append(all[arm].Rounds, result)
		return nil
	})
	return all, errors.Join(failures, err)
}

func (s Series[T]) successes() []*T {
	return slices.DeleteFunc(slices.Clone(s.Rounds), func(r *T) bool { return r == nil })
}

// Label returns the name, with the number of failed runs if there were any.
func (s Series[T]) Label() string {
	if failed := len(s.Rounds) - len(s.successes()); failed > 0 {
		return fmt.Sprintf("%s (%d of %d runs failed)", s.Name, failed, len(s.Rounds))
	}
	return s.Name
}

// FormatMedian formats the median of a value over the successful rounds.
func (s Series[T]) FormatMedian(value func(*T) float64) string {
	return FormatSignificantDigits(Median(Values(s.successes(), value)))
}

// FormatRatioTo formats the ratio of a value to that of base. It uses only the rounds in which both
// configurations succeeded.
func (s Series[T]) FormatRatioTo(base Series[T], value func(*T) float64) string {
	var these, those []float64
	for i := range min(len(s.Rounds), len(base.Rounds)) {
		if s.Rounds[i] != nil && base.Rounds[i] != nil {
			these = append(these, value(s.Rounds[i]))
			those = append(those, value(base.Rounds[i]))
		}
	}
	return FormatRatio(these, those)
}

// Values returns one value of each sample.
func Values[T any](samples []T, value func(T) float64) (values []float64) {
	for _, s := range samples {
		values = append(values, value(s))
	}
	return values
}
