package kafka

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/router/access"
)

// Quotas follow KIP-219. A client that is over its quota receives its response immediately, with a
// throttle time during which it should send nothing. The node does not read the connection during
// that time, so a client that ignores the throttle time is slowed down too.

// pauseReading stops reading requests from the connection for the given time, capped at
// access.ThrottleWaitMax. It returns the time at which reading resumes.
func (c *conn) pauseReading(wait time.Duration) time.Time {
	if wait <= 0 {
		return time.Time{}
	}

	now, pause := time.Now(), min(wait, access.ThrottleWaitMax)
	c.throttling.Record(now, pause)

	until := now.Add(pause)
	c.mu.Lock()
	defer c.mu.Unlock()

	if until.After(c.pausedUntil) {
		c.pausedUntil = until
	}
	return until
}

// throttleForRequestQuota stops reading requests from the connection while the client is over its
// request quota. It returns the time at which reading resumes.
func (c *conn) throttleForRequestQuota() time.Time {
	return c.pauseReading(c.listener.broker.Usage().Delay(c.authSession.callerCtx))
}

// raiseThrottleTime makes the throttle time of a response last until the given time, if it is shorter.
func raiseThrottleTime(resp kmsg.Response, until time.Time) {
	type throttled interface {
		kmsg.ThrottleResponse
		kmsg.SetThrottleResponse
	}

	if r, ok := resp.(throttled); ok && !until.IsZero() {
		millis, _ := r.Throttle()
		r.SetThrottle(max(millis, millisUntil(until)))
	}
}

// throttleForProduceQuota stops reading requests from the connection for the duration wait, which
// is the time that the user needs to get back within the produce quota. It returns the time at
// which reading resumes. Only the goroutine that reads requests may call it.
func (c *conn) throttleForProduceQuota(wait time.Duration) time.Time {
	if wait <= 0 {
		return time.Time{}
	}
	c.produceThrottledUntil = time.Now().Add(wait)
	return c.produceThrottledUntil
}

// awaitProduceQuota waits until the connection's produce throttle expires. The wait ends early if
// the quota is raised. Traffic on the user's other connections never extends the wait, so no
// connection starves.
func (c *conn) awaitProduceQuota(ctx context.Context) {
	for left := time.Until(c.produceThrottledUntil); left > 0 && ctx.Err() == nil; {
		c.markIdle()
		async.Sleep(ctx, min(left, access.ThrottleWaitMax))
		left = min(time.Until(c.produceThrottledUntil),
			c.listener.broker.Quotas().Owed(c.authSession.callerCtx, access.Appends))
	}
	c.produceThrottledUntil = time.Time{}
}

// millisUntil converts a deadline to the throttle time of a response. It returns 0 for the zero
// time.
func millisUntil(t time.Time) int32 {
	if t.IsZero() {
		return 0
	}
	return int32(min(max(0, time.Until(t).Milliseconds()), math.MaxInt32))
}

// awaitQuotas waits until the client's quotas allow reading the next request. During the wait the
// connection counts as idle: it reserves no memory, and the goroutine that writes its responses may
// exit.
func (c *conn) awaitQuotas(ctx context.Context) error {
	if !c.produceThrottledUntil.IsZero() {
		c.awaitProduceQuota(ctx)
	}

	for {
		c.mu.Lock()
		left := time.Until(c.pausedUntil)
		c.mu.Unlock()

		if left <= 0 {
			return ctx.Err()
		}

		c.markIdle()
		async.Sleep(ctx, left)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// chargeFetchQuota charges the record bytes of the response to the user's fetch quota, and returns
// the response's throttle time in milliseconds. If the user was already over the quota, the
// response has no records and nothing is charged.
func (f *activeFetch) chargeFetchQuota(ctx context.Context) int32 {
	wait := f.quotaThrottleTime
	if f.recordBytes() > 0 {
		wait = f.broker.Quotas().Count(ctx, access.Reads, f.recordBytes())
	}
	return millisUntil(f.conn.pauseReading(wait))
}
