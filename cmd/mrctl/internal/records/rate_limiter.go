package records

import (
	"context"
	"time"
)

// rateLimitBurstWindow is the burst allowance of a rateLimiter: records may pass up to this much
// earlier than the rate permits. The limiter therefore sleeps once per burst and not once per
// record.
const rateLimitBurstWindow = 2 * time.Millisecond

// rateLimiter limits the number of records per second. After a stall of more than a second, such as
// a leader election, it resumes at the normal rate. It does not send a burst to make up for the
// lost time.
type rateLimiter struct {
	interval        time.Duration // time between two records; 0 means no limit
	nextRecordDueAt time.Time     // when the next record is due
}

func newRateLimiter(perSecond float64) *rateLimiter {
	if perSecond <= 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{interval: time.Duration(float64(time.Second) / perSecond), nextRecordDueAt: time.Now()}
}

func (p *rateLimiter) wait(ctx context.Context) error {
	if p.interval == 0 {
		return nil
	}

	now := time.Now()
	if ahead := p.nextRecordDueAt.Sub(now); ahead > rateLimitBurstWindow {
		t := time.NewTimer(ahead)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	} else if -ahead > time.Second {
		p.nextRecordDueAt = now
	}

	p.nextRecordDueAt = p.nextRecordDueAt.Add(p.interval)
	return nil
}
