package transport

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// RateLimiter limits the combined bytes per second of all its callers. It is safe for concurrent
// use.
type RateLimiter struct {
	BytesPerSecond int // must be positive; after the first use, change it only with setRate

	mu            sync.Mutex
	nextAllowedAt time.Time     // earliest time at which the next caller may proceed
	rateChanged   chan struct{} // closed by setRate; nil until a caller needs it
}

// Wait blocks until the rate limit allows n more bytes. If ctx ends first, it returns the cause.
func (p *RateLimiter) Wait(ctx context.Context, n int) error {
	p.mu.Lock()
	pause := p.reserveLocked(n)
	rate, rateChanged := p.watchRateLocked()
	p.mu.Unlock()

	for pause > 0 {
		allowedAt := time.Now().Add(pause)
		select {
		case <-time.After(pause):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-rateChanged:
		}

		oldRate := rate
		p.mu.Lock()
		rate, rateChanged = p.watchRateLocked()
		p.mu.Unlock()
		pause = rescalePause(time.Until(allowedAt), oldRate, rate)
	}
	return context.Cause(ctx)
}

// watchRateLocked returns the rate, and a channel that is closed when the rate changes.
func (p *RateLimiter) watchRateLocked() (bytesPerSecond int, changed <-chan struct{}) {
	if p.rateChanged == nil {
		p.rateChanged = make(chan struct{})
	}
	return p.BytesPerSecond, p.rateChanged
}

// Reserve counts n bytes against the rate limit without blocking. It returns how long the caller
// should wait before it transfers them.
func (p *RateLimiter) Reserve(n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reserveLocked(n)
}

func (p *RateLimiter) reserveLocked(n int) time.Duration {
	now := time.Now()
	if p.nextAllowedAt.Before(now) {
		p.nextAllowedAt = now
	}

	pause := p.nextAllowedAt.Sub(now)
	p.nextAllowedAt = p.nextAllowedAt.Add(time.Duration(n) * time.Second / time.Duration(p.BytesPerSecond))
	return pause
}

// setRate changes the rate, also for the callers that are waiting. At a low rate, their wait can
// last for minutes.
func (p *RateLimiter) setRate(bytesPerSecond int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	p.nextAllowedAt = now.Add(rescalePause(p.nextAllowedAt.Sub(now), p.BytesPerSecond, bytesPerSecond))
	p.BytesPerSecond = bytesPerSecond
	if p.rateChanged != nil {
		close(p.rateChanged)
		p.rateChanged = nil
	}
}

// rescalePause returns how long the bytes that take pause at oldRate take at newRate.
func rescalePause(pause time.Duration, oldRate, newRate int) time.Duration {
	return time.Duration(float64(max(pause, 0)) * float64(oldRate) / float64(newRate))
}

// SetSnapshotRate changes Config.SnapshotBytesPerSecond, also for the transfers in progress. Zero
// selects the default.
func (t *Transport) SetSnapshotRate(bytesPerSecond int) {
	bytesPerSecond = cmp.Or(bytesPerSecond, snapshotBytesPerSecond)
	t.snapshotSendLimiter.setRate(bytesPerSecond)
	t.snapshotReceiveLimiter.setRate(bytesPerSecond)
}
