package remotestore

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// NewWorkers returns a function that runs at most count jobs at a time, on goroutines from start. It drops
// the waiting jobs when ctx is done.
func NewWorkers(ctx context.Context, count int, start func(func())) func(job func()) {
	running := make(chan struct{}, count)
	return func(job func()) {
		start(func() {
			select {
			case running <- struct{}{}:
				defer func() { <-running }()
				job()
			case <-ctx.Done():
			}
		})
	}
}

// Memory implements tiering.Memory.
type Memory struct {
	ctx      context.Context
	bytesMax int64
	free     *semaphore.Weighted
}

var _ tiering.Memory = (*Memory)(nil)

// NewMemory returns a budget whose waits end when ctx is done.
func NewMemory(ctx context.Context, bytesMax int64) *Memory {
	return &Memory{ctx, bytesMax, semaphore.NewWeighted(bytesMax)}
}

// TryReserve implements tiering.Memory.
func (m *Memory) TryReserve(bytes int64) (release func(), ok bool) {
	bytes = min(bytes, m.bytesMax)
	return func() { m.free.Release(bytes) }, m.free.TryAcquire(bytes)
}

// Reserve implements tiering.Memory.
func (m *Memory) Reserve(bytes int64) (release func(), err error) {
	bytes = min(bytes, m.bytesMax)
	return func() { m.free.Release(bytes) }, m.free.Acquire(m.ctx, bytes)
}
