package kafka

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
)

// A client that is over its quota receives its response immediately, with a throttle time during
// which it should send nothing on the connection (KIP-219). The node does not read the connection
// during that time, so the requests of a client that ignores it wait on the client's side.

// mute stops reading requests for the given time, capped at access.QuotaWaitMax, and returns the
// end of that time. It enforces the fetch quota.
func (c *conn) mute(wait time.Duration) time.Time {
	if wait <= 0 {
		return time.Time{}
	}
	until := time.Now().Add(min(wait, access.QuotaWaitMax))
	c.mu.Lock()
	defer c.mu.Unlock()
	if until.After(c.mutedUntil) {
		c.mutedUntil = until
	}
	return until
}

// throttle stops reading requests until a produce quota's whole debt is paid, and returns when that
// is. Only the goroutine that reads requests calls it.
func (c *conn) throttle(debt time.Duration) time.Time {
	if debt <= 0 {
		return time.Time{}
	}
	c.throttledUntil = time.Now().Add(debt)
	return c.throttledUntil
}

// awaitProduceQuota waits until throttledUntil. A raised quota shortens the wait. The debt that the
// user's other connections add does not extend it, so no connection starves.
func (c *conn) awaitProduceQuota(ctx context.Context) {
	for left := time.Until(c.throttledUntil); left > 0 && ctx.Err() == nil; {
		c.markIdle()
		sleep(ctx, min(left, access.QuotaWaitMax))
		left = min(time.Until(c.throttledUntil), c.listener.broker.Quotas().Owed(c.session.callerCtx, access.Appends))
	}
	c.throttledUntil = time.Time{}
}

// millisUntil converts a deadline to the throttle time of a response. It returns 0 for the zero
// time.
func millisUntil(t time.Time) int32 {
	if t.IsZero() {
		return 0
	}
	return int32(min(max(0, time.Until(t).Milliseconds()), math.MaxInt32))
}

// awaitQuota waits until the connection is neither throttled nor muted. The connection holds no
// budget while it waits, and its responder goroutine may exit.
func (c *conn) awaitQuota(ctx context.Context) error {
	if !c.throttledUntil.IsZero() {
		c.awaitProduceQuota(ctx)
	}
	for {
		c.mu.Lock()
		left := time.Until(c.mutedUntil)
		c.mu.Unlock()
		if left <= 0 {
			return ctx.Err()
		}
		c.markIdle()
		sleep(ctx, left)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// throttledResponse builds the Fetch response for a user that is over its quota. It has the
// partitions' offsets but no records.
func (f *activeFetch) throttledResponse(ctx context.Context, owed time.Duration) kmsg.Response {
	p := f.read(ctx, true)
	p.resp.ThrottleMillis = millisUntil(f.conn.mute(owed))
	return p.resp
}

// chargeQuota charges the fetched bytes to the user's quota, sets the throttle time, and returns
// the response.
func (f *activeFetch) chargeQuota(ctx context.Context, p *fetchPass) kmsg.Response {
	if p.bytes > 0 {
		p.resp.ThrottleMillis = millisUntil(f.conn.mute(f.broker.Quotas().Count(ctx, access.Reads, p.bytes)))
	}
	return p.resp
}
