package kafka

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRecordRequestTimeoutIsClamped(t *testing.T) {
	t.Parallel()
	// order does not matter
	for millis, want := range map[int32]time.Duration{
		-1:            time.Second,
		0:             time.Second,
		2500:          2500 * time.Millisecond,
		math.MaxInt32: 30 * time.Second,
	} {
		if got := recordRequestTimeout(millis); got != want {
			t.Errorf("recordRequestTimeout(%d ms) = %v, want %v", millis, got, want)
		}
		if got := produceTimeout(&kmsg.ProduceRequest{Acks: 1, TimeoutMillis: millis}); got != 30*time.Second {
			t.Errorf("produceTimeout(%d ms, acks=1) = %v, want 30s", millis, got)
		}
	}
}
