package testkit

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
)

// Node is the part of *node.Node that a Cluster uses.
type Node interface {
	Ready(context.Context) error
	Close() error
}

// Cluster starts, stops and restarts the nodes of an in-process cluster. Call its methods on the
// test's goroutine.
//
// The type is generic because the tests inside package node cannot import a package that imports
// node. All other tests use nodes.Start.
type Cluster[ID ~uint64, Config any, N Node] struct {
	// Configs holds the configuration for each node's next start. Tests may change and add entries.
	Configs map[ID]Config
	// Nodes holds the running nodes.
	Nodes map[ID]N

	t     testing.TB
	start func(context.Context, Config) (N, error)
}

// NewCluster returns a cluster with no running nodes. Nodes that are still running when the test
// ends are stopped.
func NewCluster[ID ~uint64, Config any, N Node](
	t testing.TB, configs map[ID]Config, start func(context.Context, Config) (N, error),
) *Cluster[ID, Config, N] {
	c := &Cluster[ID, Config, N]{Configs: configs, Nodes: map[ID]N{}, t: t, start: start}
	t.Cleanup(func() { c.Stop(slices.Sorted(maps.Keys(c.Nodes))...) })
	return c
}

// IDs returns the IDs of all configured nodes in ascending order.
func (c *Cluster[ID, Config, N]) IDs() []ID { return slices.Sorted(maps.Keys(c.Configs)) }

// Start starts nodes and waits until they are ready.
func (c *Cluster[ID, Config, N]) Start(ids ...ID) {
	c.t.Helper()
	c.StartWithoutWaiting(ids...)
	ctx := Context(c.t)
	for _, id := range ids {
		if err := c.Nodes[id].Ready(ctx); err != nil {
			c.t.Fatalf("node %d is not ready: %v", id, err)
		}
	}
}

// StartWithoutWaiting starts nodes without waiting until they are ready. The nodes start
// concurrently, because the nodes that bootstrap a cluster wait for each other.
func (c *Cluster[ID, Config, N]) StartWithoutWaiting(ids ...ID) {
	c.t.Helper()
	ctx := Context(c.t)
	nodes := make([]N, len(ids))
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { nodes[i], errs[i] = c.start(ctx, c.Configs[id]) })
	}

	wg.Wait()
	for i, id := range ids {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("starting node %d: %w", id, errs[i])
			continue
		}
		c.Nodes[id] = nodes[i]
	}

	Must(c.t, errors.Join(errs...))
}

// Stop closes nodes without transferring their leaderships, so their peers see a crash. The nodes
// keep their addresses and stores, and can be started again.
func (c *Cluster[ID, Config, N]) Stop(ids ...ID) {
	c.t.Helper()
	for _, id := range ids {
		if err := c.Nodes[id].Close(); err != nil {
			c.t.Errorf("stopping node %d: %v", id, err)
		}
		delete(c.Nodes, id)
	}
}
