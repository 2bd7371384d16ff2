package registryapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	backoffMin = 2 * time.Millisecond
	backoffMax = 100 * time.Millisecond
)

var (
	errStaleMetadata = errors.New("this node's metadata for topic " + registry.Topic + " is out of date")
	errStaleACLs     = errors.New("the metadata leader has not confirmed this node's ACLs recently")
)

// retry repeats attempt until it returns nil or a permanent error, or ctx ends. Its error is always
// a *registry.Error.
func retry(ctx context.Context, attempt func() error) error {
	var cause error
	for backoff := backoffMin; ; backoff = min(2*backoff, backoffMax) {
		err := classifyError(attempt())
		switch code := registry.CodeOf(err); {
		case err == nil:
			return nil
		case cause != nil && ctx.Err() != nil && (code == 0 || code == registry.Unavailable):
			// The deadline interrupted this attempt, so its error would hide the cause.
			return unavailable(cause)
		case code != 0:
			return err
		}

		if reasonOf(err) == reason.OffsetInUse {
			backoff = backoffMin // the node that won does not wait, so a longer backoff would starve this one
		}

		cause = err
		select {
		case <-ctx.Done():
			return unavailable(cause)
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		}
	}
}

// classifyError converts the cluster's errors that a prompt retry cannot fix to a *registry.Error.
func classifyError(err error) error {
	switch r := reasonOf(err); {
	case r == reason.DiskFull || r == reason.NotEnoughNodes:
		return unavailable(err)
	case r == reason.RecordTooLarge || r == reason.BatchTooLarge:
		return registry.Errorf(registry.SchemaTooLarge, "cannot write to topic %s: %v", registry.Topic, err)
	case status.Code(err) == codes.InvalidArgument || status.Code(err) == codes.DataLoss:
		return registry.Errorf(registry.Internal, "cannot use topic %s: %v", registry.Topic, err)
	}
	return err
}

func unavailable(cause error) error {
	return registry.Errorf(registry.Unavailable, "the schema registry is unavailable: %v", cause)
}

func reasonOf(err error) reason.Reason {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return reason.FromName(info.GetReason())
		}
	}
	return reason.Unspecified
}
