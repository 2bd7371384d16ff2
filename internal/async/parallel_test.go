package async

import (
	"context"
	"errors"
	"testing"
)

func TestTryStopsAtFirstError(t *testing.T) {
	want, calls := errors.New("failed"), 0
	err := Try(t.Context(), 1, 10, func(_ context.Context, i int) error {
		calls++
		if i == 2 {
			return want
		}
		return nil
	})
	if !errors.Is(err, want) || calls != 3 {
		t.Errorf("Try() = %v after %d calls, want %v after 3", err, calls, want)
	}
}

func TestTryReportsSkippedCalls(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if err := Try(ctx, 1, 1, func(context.Context, int) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("Try() after the end of its context = %v, want that error", err)
	}
}
