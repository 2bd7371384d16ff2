package registryapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/registry"
)

func TestRetryKeepsCauseIfLastAttemptTimesOut(t *testing.T) {
	for name, timeout := range map[string]error{
		"context": context.DeadlineExceeded,
		"gRPC":    status.FromContextError(context.DeadlineExceeded).Err(),
		"wrapped": unavailable(context.DeadlineExceeded),
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			attempts := 0
			err := retry(ctx, func() error {
				attempts++
				if attempts == 1 {
					return errStaleMetadata
				}

				<-ctx.Done()
				return timeout
			})
			if registry.CodeOf(err) != registry.Unavailable || !strings.Contains(err.Error(), "out of date") {
				t.Errorf("%s: retry() = %v, want code 50001 with the first attempt's error", name, err)
			}
		})
	}
}
