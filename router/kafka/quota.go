package kafka

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
)

// Who is over its quota is answered at once, and told for how long to ask nothing more on the connection (KIP-219). Clients that do so all
// the same are not read from: what they send waits on their side.

// mute has no further request read for as long as a quota says, but for access.QuotaWaitMax at most, and returns until when.
func (c *conn) mute(wait time.Duration) time.Time {
	if wait <= 0 {
		return time.Time{}
	}
	until := time.Now().Add(min(wait, access.QuotaWaitMax))
	c.mu.Lock()
	defer c.mu.Unlock()
	if until.After(c.muted) {
		c.muted = until
	}
	return until
}

// throttle stops reading requests until a produce quota's whole debt is paid, and returns when that is.
// Only the goroutine that reads requests calls it.
func (c *conn) throttle(debt time.Duration) time.Time {
	if debt <= 0 {
		return time.Time{}
	}
	c.throttled = time.Now().Add(debt)
	return c.throttled
}

// awaitProduceQuota waits for the end of throttle. A raised quota shortens the wait. The debt that
// the user's other connections add does not extend it, so no connection starves.
func (c *conn) awaitProduceQuota(ctx context.Context) {
	for left := time.Until(c.throttled); left > 0 && ctx.Err() == nil; {
		c.rest()
		wait(ctx, min(left, access.QuotaWaitMax))
		left = min(time.Until(c.throttled), c.listener.broker.Quotas().Owed(c.session.as, access.Appends))
	}
	c.throttled = time.Time{}
}

// millisUntil is how clients are told.
func millisUntil(t time.Time) int32 {
	if t.IsZero() {
		return 0
	}
	return int32(min(max(0, time.Until(t).Milliseconds()), math.MaxInt32))
}

// awaitVoice waits until the connection is not muted. It holds nothing meanwhile, not even who answers.
func (c *conn) awaitVoice(ctx context.Context) error {
	if !c.throttled.IsZero() {
		c.awaitProduceQuota(ctx)
	}
	for {
		c.mu.Lock()
		left := time.Until(c.muted)
		c.mu.Unlock()
		if left <= 0 {
			return ctx.Err()
		}
		c.rest()
		wait(ctx, left)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// empty answers a Fetch of a user that is over its quota: where the partitions end, and no records.
func (f *fetching) empty(ctx context.Context, owed time.Duration) kmsg.Response {
	p := f.read(ctx, true)
	p.resp.ThrottleMillis = millisUntil(f.conn.mute(owed))
	return p.resp
}

// charge counts what a Fetch answers.
func (f *fetching) charge(ctx context.Context, p *pass) kmsg.Response {
	if p.bytes > 0 {
		p.resp.ThrottleMillis = millisUntil(f.conn.mute(f.broker.Quotas().Count(ctx, access.Reads, p.bytes)))
	}
	return p.resp
}
