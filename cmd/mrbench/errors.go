package main

import (
	"errors"

	"github.com/multiraftd/multiraftd/client"
)

// Exit codes. They are documented, and scripts depend on them.
const (
	exitDone        = 0
	exitFailed      = 1
	exitUsage       = 2
	exitUnreachable = 4
)

var (
	// errVerify means that the records read back differ from the acknowledged records. The report
	// has the counts.
	errVerify = errors.New("record verification failed")
	// errLoad means that some records were not acknowledged.
	errLoad = errors.New("producing records failed")
	// errInterrupted means that a signal ended the run early. The partial results have been
	// reported.
	errInterrupted = errors.New("the benchmark was interrupted")
	// errDone stops the readers once they have read enough.
	errDone = errors.New("the benchmark has read enough records")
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
		return exitDone
	case errors.As(err, &u):
		return exitUsage
	// The cluster was reachable when the run began.
	case errors.Is(err, errLoad), errors.Is(err, errVerify):
		return exitFailed
	case errors.Is(err, client.ErrUnreachable):
		return exitUnreachable
	}
	return exitFailed
}
