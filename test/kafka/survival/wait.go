package main

import (
	"context"
	"fmt"
	"time"
)

const (
	pollInterval = 250 * time.Millisecond
	// stepTimeMax limits each wait of the test itself. Exceeding it is an error, not a result.
	stepTimeMax = 3 * time.Minute
)

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// waitFor polls until check returns nil.
func waitFor(ctx context.Context, what string, check func() error) error {
	deadline := time.Now().Add(stepTimeMax)
	for {
		err := check()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}

		sleep(ctx, pollInterval)
	}
}

// waitForCells polls until check has returned nil for each cell.
func waitForCells(ctx context.Context, what string, cells []*cell, check func(*cell) error) error {
	return waitFor(ctx, what, func() error {
		for ; len(cells) > 0; cells = cells[1:] {
			if err := check(cells[0]); err != nil {
				return fmt.Errorf("%s: %w (%s)", cells[0].name, err, cells[0].describeErrors())
			}
		}
		return nil
	})
}

// require returns an error with the given text unless the condition holds.
func require(condition bool, format string, args ...any) error {
	if condition {
		return nil
	}
	return fmt.Errorf(format, args...)
}
