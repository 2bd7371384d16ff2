package cli

import (
	"errors"

	"github.com/multiraftd/multiraftd/client"
)

// Exit codes, as documented for scripts.
const (
	ExitDone        = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitUnknown     = 3
	ExitUnreachable = 4
	ExitNotAllowed  = 5
	ExitNo          = 10
)

// ErrNo is the answer "no" or "unhealthy": it has been printed already.
var ErrNo = errors.New("no")

// usageError is a command line that makes no sense.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Usage marks err as a usage error, which exits with ExitUsage. It returns nil for nil.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

// ExitCode returns the exit code for a command's error.
func ExitCode(err error) int {
	var u usageError
	switch {
	case err == nil:
		return ExitDone
	case errors.As(err, &u):
		return ExitUsage
	case errors.Is(err, ErrNo):
		return ExitNo
	case errors.Is(err, client.OutcomeUnknown):
		return ExitUnknown
	case errors.Is(err, client.LoginFailed), errors.Is(err, client.NotAllowed):
		return ExitNotAllowed
	case errors.Is(err, client.ErrUnreachable):
		return ExitUnreachable
	}
	return ExitFailed
}
