package admin

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

const changeTimeMin = time.Second

// firstVersionWithQuotaError holds the request versions that know THROTTLING_QUOTA_EXCEEDED (KIP-599).
var firstVersionWithQuotaError = map[kmsg.Key]int16{
	kmsg.CreateTopics: 6, kmsg.CreatePartitions: 3, kmsg.DeleteTopics: 5,
}

// mutationThrottle applies controller_mutation_rate to the topics of one request. A client that knows
// THROTTLING_QUOTA_EXCEEDED gets that error, and retries after the throttle time. For an older client,
// the node waits, unless that would leave less than changeTimeMin of the request's timeout. It must not
// return REQUEST_TIMED_OUT then, which librdkafka can report as a success.
type mutationThrottle struct {
	rejects bool

	mu      sync.Mutex
	retryAt time.Time
}

func newMutationThrottle(req kmsg.Request) *mutationThrottle {
	return &mutationThrottle{rejects: req.GetVersion() >= firstVersionWithQuotaError[kmsg.Key(req.Key())]}
}

// run calls change, which creates or deletes partitions.
func (t *mutationThrottle) run(ctx context.Context, change func() error) error {
	for {
		err := change()
		e, ok := errors.AsType[*reason.Error](err)
		if !ok || e.Reason != reason.QuotaExceeded {
			return err
		}

		deadline, hasDeadline := ctx.Deadline()
		if t.rejects || hasDeadline && time.Until(deadline) < e.RetryAfter+changeTimeMin ||
			!async.Sleep(ctx, e.RetryAfter) {
			t.postponeRetry(e.RetryAfter)
			return handler.NewError(kerr.ThrottlingQuotaExceeded.Code, e.Message)
		}
	}
}

// postponeRetry sets no throttle time for an older client, which would pause its whole connection.
func (t *mutationThrottle) postponeRetry(delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rejects {
		t.retryAt = time.Now().Add(max(delay, time.Until(t.retryAt)))
	}
}

// millis returns the throttle time of the response. All calls of run must have returned.
func (t *mutationThrottle) millis() int32 {
	if t.retryAt.IsZero() {
		return 0
	}
	return int32(min(max(1, time.Until(t.retryAt).Milliseconds()), math.MaxInt32))
}
