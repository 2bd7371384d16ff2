package broker

import (
	"context"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/broker/request"
)

func TestSlowReadEndsWhenCallsWaitForResponseBuffer(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		held := f.broker.NewBufferReservation(t.Context())
		must(t, held.Take(t.Context(), f.broker.ResponseBuffer.HostBytesMax()))

		began := time.Now().Add(-contendedReadTimeMax)
		if f.broker.Reader.shouldEndRead(began) {
			t.Error("shouldEndRead() without a waiting call = true, want false")
		}

		wait := start(func(ctx context.Context) (any, error) {
			return nil, f.broker.NewBufferReservation(ctx).Take(ctx, 1)
		}, t.Context())
		slow, fast := f.broker.Reader.shouldEndRead(began), f.broker.Reader.shouldEndRead(time.Now())
		if !slow || fast {
			t.Errorf("shouldEndRead() = %t for a slow read and %t for a fast one, want true and false", slow, fast)
		}

		held.Close()
		_, err := wait()
		must(t, err)
	})
}
