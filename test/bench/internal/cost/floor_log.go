package cost

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
)

// syncWriter is a file whose writes are durable after Sync.
type syncWriter interface {
	io.Writer
	Sync() error
}

// dataSyncedFile syncs with fdatasync, which skips the metadata that a read does not need.
type dataSyncedFile struct{ *os.File }

func (f dataSyncedFile) Sync() error { return syscall.Fdatasync(int(f.Fd())) }

// logWaiter receives the number of a connection's requests that each commit has stored.
type logWaiter struct{ onStored func(requests int) }

// floorLog appends requests to a growing file. It commits all queued requests with one write and
// one sync.
type floorLog struct {
	file syncWriter
	wake chan struct{}

	mu      sync.Mutex
	queued  []byte
	waiters map[*logWaiter]int // number of queued requests
}

func newFloorLog(file syncWriter) *floorLog {
	return &floorLog{file: file, wake: make(chan struct{}, 1), waiters: make(map[*logWaiter]int)}
}

// add queues a copy of the request.
func (l *floorLog) add(request []byte, waiter *logWaiter) {
	l.mu.Lock()
	l.queued = append(l.queued, request...)
	l.waiters[waiter]++
	l.mu.Unlock()

	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run commits requests until ctx is done or the file fails.
func (l *floorLog) run(ctx context.Context) error {
	var data []byte
	waiters := make(map[*logWaiter]int)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-l.wake:
		}

		l.mu.Lock()
		data, l.queued = l.queued, data[:0]
		waiters, l.waiters = l.waiters, waiters
		l.mu.Unlock()

		if len(data) == 0 {
			continue // The previous commit included the request that caused this wake-up.
		}
		if _, err := l.file.Write(data); err != nil {
			return fmt.Errorf("writing the log: %w", err)
		}
		if err := l.file.Sync(); err != nil {
			return fmt.Errorf("syncing the log: %w", err)
		}

		for waiter, requests := range waiters { // The order of the connections does not matter.
			waiter.onStored(requests)
		}
		clear(waiters)
	}
}
