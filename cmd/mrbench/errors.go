package main

import (
	"errors"

	"github.com/multiraftd/multiraftd/client"
)

// Exit codes. They are documented, and scripts depend on them.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitUnreachable = 4
)

var (
	// errVerifyFailed means that the records read back differ from the acknowledged records. The
	// benchmark report shows how many differ.
	errVerifyFailed = errors.New("record verification failed")
	// errProduceFailed means that some records were not acknowledged.
	errProduceFailed = errors.New("producing records failed")
	// errInterrupted means that a signal ended the run early. The partial results have been
	// reported.
	errInterrupted = errors.New("the benchmark was interrupted")
	// errReadLimitReached is the cancellation cause that stops the benchmark's consumers, for
	// example when --records or --duration is reached.
	errReadLimitReached = errors.New("the benchmark has read enough records")
)

// usageError marks an error in the command line.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

func asUsageError(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

func exitCode(err error) int {
	var u usageError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &u):
		return exitUsage
	// If producing or verification fails because the cluster became unreachable, exit with
	// exitFailed. exitUnreachable is only for a cluster that was unreachable from the start.
	case errors.Is(err, errProduceFailed), errors.Is(err, errVerifyFailed):
		return exitFailed
	case errors.Is(err, client.ErrUnreachable):
		return exitUnreachable
	}
	return exitFailed
}
