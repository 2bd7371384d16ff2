package transport

import (
	"context"
	"sync"
	"time"
)

// RateLimiter limits the combined bytes per second of all its callers. It is safe for concurrent
// use.
type RateLimiter struct {
	BytesPerSecond int // must be positive

	mu            sync.Mutex
	nextAllowedAt time.Time // earliest time at which the next caller may proceed
}

// Wait blocks until the rate limit allows n more bytes. If ctx ends first, it returns the cause.
func (p *RateLimiter) Wait(ctx context.Context, n int) error {
	pause := p.Reserve(n)
	if pause <= 0 {
		return context.Cause(ctx)
	}

	timer := time.NewTimer(pause)
	defer timer.Stop()

	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Reserve counts n bytes against the rate limit without blocking. It returns how long the caller
// should wait before it transfers them.
func (p *RateLimiter) Reserve(n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	if p.nextAllowedAt.Before(now) {
		p.nextAllowedAt = now
	}

	pause := p.nextAllowedAt.Sub(now)
	p.nextAllowedAt = p.nextAllowedAt.Add(time.Duration(n) * time.Second / time.Duration(p.BytesPerSecond))
	return pause
}
