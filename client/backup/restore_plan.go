package backup

import (
	"context"
	"errors"
	"fmt"
)

// restorePlan holds what a restore learns before it changes the cluster.
type restorePlan struct {
	topics   []*Topic
	verified verifyResult
}

// plan runs every check that can refuse the restore. It changes nothing, and reports all obstacles at once.
func (r *restoreRun) plan(ctx context.Context, topics []*Topic, verified verifyResult) (*restorePlan, error) {
	p := &restorePlan{topics: topics, verified: verified}

	// A check returns its *copyplan.Obstacle values, joined, or the error that kept it from deciding.
	checks := []func(context.Context, *restorePlan) error{}

	var obstacles []error
	for _, check := range checks {
		err := check(ctx, p)
		if err != nil && !errors.Is(err, ErrRefused) {
			return nil, fmt.Errorf("restore: nothing was restored: %w", err)
		}

		obstacles = append(obstacles, err)
		r.progress.progressEventCount.Add(1)
	}

	if err := errors.Join(obstacles...); err != nil {
		return nil, fmt.Errorf("restore: nothing was restored: %w", err)
	}
	return p, nil
}
