package registryapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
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

func TestRetryKeepsShortBackoffAfterConflicts(t *testing.T) {
	conflict, err := status.New(codes.Aborted, "").WithDetails(&errdetails.ErrorInfo{Reason: reason.OffsetInUse.Name()})
	testkit.Must(t, err)

	synctest.Test(t, func(t *testing.T) {
		remaining := 20
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(remaining)*backoffMin)
		defer cancel()

		testkit.Must(t, retry(ctx, func() error {
			if remaining--; remaining > 0 {
				return conflict.Err()
			}
			return nil
		}))
	})
}
