package outcome

import (
	"errors"

	"github.com/multiraftd/multiraftd/actors"
)

// UnknownError is the error of a request that may have taken effect, or may still do so.
//
// It deliberately has no Unwrap method. Its cause may look definite, as a NotLeaderError does, and
// must not match in the errors.Is or errors.As call of a retry loop or an error table.
type UnknownError struct{ Cause error }

func (e *UnknownError) Error() string {
	if errors.Is(e.Cause, actors.ErrOutcomeUnknown) {
		return e.Cause.Error()
	}
	return "the request may or may not have taken effect: " + e.Cause.Error()
}

// IsUnknown reports whether err is an [UnknownError].
func IsUnknown(err error) bool {
	_, ok := errors.AsType[*UnknownError](err)
	return ok
}
