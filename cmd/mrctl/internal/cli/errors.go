package cli

import (
	"errors"

	"github.com/multiraftd/multiraftd/client"
)

// Exit codes of mrctl. Scripts depend on these values, which docs/mrctl.md documents.
const (
	ExitOK             = 0
	ExitFailed         = 1
	ExitUsage          = 2
	ExitOutcomeUnknown = 3
	ExitUnreachable    = 4
	ExitAccessDenied   = 5
	ExitCheckFailed    = 10
)

// ErrCheckFailed means that a check ran and failed, such as "cluster health" on an unhealthy
// cluster. The command has already printed the result, so the error only sets the exit code.
var ErrCheckFailed = errors.New("check failed")

// usageError wraps an error caused by an invalid command line.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// UsageError marks err as a usage error, which exits with ExitUsage. It returns nil for nil.
func UsageError(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

type exitCodeError struct {
	error
	code int
}

func (e exitCodeError) Unwrap() error { return e.error }

// WithExitCode sets the exit code of an error that does not come from package client.
func WithExitCode(err error, code int) error { return exitCodeError{err, code} }

// ExitCode returns the exit code for a command's error.
func ExitCode(err error) int {
	var u usageError
	var explicit exitCodeError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &u):
		return ExitUsage
	case errors.As(err, &explicit):
		return explicit.code
	case errors.Is(err, ErrCheckFailed):
		return ExitCheckFailed
	case errors.Is(err, client.OutcomeUnknown):
		return ExitOutcomeUnknown
	case errors.Is(err, client.LoginFailed), errors.Is(err, client.NotAllowed):
		return ExitAccessDenied
	case errors.Is(err, client.ErrUnreachable):
		return ExitUnreachable
	}
	return ExitFailed
}
