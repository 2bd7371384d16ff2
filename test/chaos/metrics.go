package main

import (
	"context"
	"fmt"
)

// sumMetric returns the sum of a metric over the given nodes.
func (c *cluster) sumMetric(ctx context.Context, name string, ids ...int) (float64, error) {
	all, err := c.Metrics(ctx, ids...)
	if err != nil {
		return 0, err
	}

	v, ok := all[name]
	if !ok {
		return 0, fmt.Errorf("nodes %v have no metric %s", ids, name)
	}
	return v, nil
}
