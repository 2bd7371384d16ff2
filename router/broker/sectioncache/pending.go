package sectioncache

import (
	"context"
	"time"
)

// PendingError means that a section is being loaded, or waits for memory.
type PendingError struct{ entry *entry }

func (*PendingError) Error() string { return "the object store has not returned the records yet" }

// Wait reports whether the read is worth repeating. It returns false at the deadline, or when ctx is done.
func (e *PendingError) Wait(ctx context.Context, deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if ctx.Err() != nil {
		return false
	}

	isReady := make(chan struct{})
	e.Notify(isReady, func() { close(isReady) })
	select {
	case <-isReady:
		return true
	case <-ctx.Done():
		return false
	}
}

// Notify calls f once, when the read is worth repeating: the load has succeeded or failed, or the cache
// needs to know whether the section is still wanted. f must not block. Of several calls with the same key,
// only one is kept, so a consumer that polls uses no more memory.
func (e *PendingError) Notify(key any, f func()) {
	c := e.entry.cache
	c.mu.Lock()
	isPending := e.entry.waiters != nil
	if isPending {
		e.entry.waiters[key] = f
	}
	c.mu.Unlock()

	if !isPending {
		f()
	}
}
