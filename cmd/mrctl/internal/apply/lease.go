package apply

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
)

const (
	// leaseKeyPrefix cannot collide with an entry, because a record's name is never empty.
	leaseKeyPrefix = "/lease/"

	// leaseRenewalInterval is the age at which the holder renews its lease before the next request.
	leaseRenewalInterval = 2 * time.Second
	// leaseValidity is how long after a renewal the holder's requests may run.
	leaseValidity = 25 * time.Second
	// leaseTakeoverDelay is how long another run must see no renewal before it takes over. The
	// margin over leaseValidity covers requests that are still in the network.
	leaseTakeoverDelay = 30 * time.Second

	leasePollInterval   = 500 * time.Millisecond
	leaseReleaseTimeout = 5 * time.Second
)

// lease lets only one run at a time change the cluster. Without it, a slow run could grant a
// permission after another run has revoked that permission and removed it from the record.
//
// A run writes its own key to RecordTopic and then reads the topic. It holds the lease if it finds
// no other run's key. Otherwise it deletes its key and tries again. Each run measures durations on
// its own clock, so the clocks need not agree.
type lease struct {
	log *recordLog
	key string

	mu        sync.Mutex
	renewedAt time.Time // when the latest successful write of the key started
}

func newLease(log *recordLog) *lease { return &lease{log: log, key: leaseKeyPrefix + rand.Text()} }

// acquire waits for the lease for at most waitMax, and calls onWait if it has to wait. The caller
// must call release even after an error.
func (l *lease) acquire(ctx context.Context, waitMax time.Duration, onWait func()) error {
	deadline := time.Now().Add(waitMax)
	firstSeen := map[int64]time.Time{} // by the offset of a renewal
	hasWrittenKey := false
	for {
		readAt := time.Now()
		if err := l.log.refresh(ctx); err != nil {
			return err
		}

		isHeld, expired := l.findOthers(firstSeen, readAt)
		switch {
		case !isHeld && hasWrittenKey && len(expired) > 0:
			return l.put(ctx, expired...)
		case !isHeld && hasWrittenKey:
			return nil
		case !isHeld:
			if err := l.writeKey(ctx); err != nil {
				return err
			}
			hasWrittenKey = true
			continue
		case hasWrittenKey:
			if err := l.log.put(ctx, keyValue{key: l.key}); err != nil {
				return err
			}
			hasWrittenKey = false
		}

		if time.Now().After(deadline) {
			return errLeaseHeld
		}

		onWait()
		if !async.Sleep(ctx, leasePollInterval+mathrand.N(leasePollInterval)) {
			return ctx.Err()
		}
	}
}

// findOthers reports whether another run may hold the lease, according to a read that started at
// readAt. It also returns the writes that delete the keys of dead runs.
func (l *lease) findOthers(firstSeen map[int64]time.Time, readAt time.Time) (isHeld bool, expired []keyValue) {
	for key, value := range l.log.values { // order does not matter: the keys are independent
		if key == l.key || !strings.HasPrefix(key, leaseKeyPrefix) {
			continue
		}
		if _, ok := firstSeen[value.offset]; !ok {
			firstSeen[value.offset] = time.Now()
		}

		if readAt.Sub(firstSeen[value.offset]) < leaseTakeoverDelay {
			isHeld = true
		} else {
			expired = append(expired, keyValue{key: key})
		}
	}
	return isHeld, expired
}

func (l *lease) writeKey(ctx context.Context) error {
	start := time.Now()
	if err := l.log.put(ctx, keyValue{l.key, []byte("{}")}); err != nil {
		return err
	}
	l.renewedAt = start
	return nil
}

// renew renews the lease if that is due, and returns the time at which the lease ends.
func (l *lease) renew(ctx context.Context) (time.Time, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	age := time.Since(l.renewedAt)
	if age >= leaseValidity {
		return time.Time{}, errLeaseExpired
	}

	if age >= leaseRenewalInterval {
		ctx, cancel := context.WithDeadline(ctx, l.renewedAt.Add(leaseValidity))
		defer cancel()
		if err := l.writeKey(ctx); err != nil {
			return time.Time{}, err
		}
	}
	return l.renewedAt.Add(leaseValidity), nil
}

// do calls f with a context that ends no later than the lease.
func (l *lease) do(ctx context.Context, f func(context.Context) error) error {
	end, err := l.renew(ctx)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, l.log.timeout)
	defer cancel()
	ctx, cancelAtEnd := context.WithDeadline(ctx, end)
	defer cancelAtEnd()
	return f(ctx)
}

// put stores the values in order while the lease is held.
func (l *lease) put(ctx context.Context, writes ...keyValue) error {
	for len(writes) > 0 {
		count := 0
		for size := 0; count < len(writes) && size < appendBytesMax; count++ {
			size += len(writes[count].key) + len(writes[count].value)
		}

		err := l.do(ctx, func(ctx context.Context) error { return l.log.put(ctx, writes[:count]...) })
		if err != nil {
			return err
		}
		writes = writes[count:]
	}
	return nil
}

// release deletes the run's key, even if ctx has ended. After a step whose request may still be in
// the network, the caller must let the lease expire instead.
func (l *lease) release(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseReleaseTimeout)
	defer cancel()
	return l.log.put(ctx, keyValue{key: l.key})
}
