package convert

import (
	"errors"
	"fmt"
)

var (
	// ErrOldFormat means that the source stores records in message format 0 or 1.
	ErrOldFormat = errors.New("the source stores records in message format 0 or 1")
	// ErrSourceBehind means that the source's log ends before the copy does. That is normal for a
	// moment after a leader change at the source.
	ErrSourceBehind = errors.New("the source's log is shorter than the copy")
)

// DivergedError means that the source and the copy differ at an offset.
type DivergedError struct{ Offset int64 }

func (e *DivergedError) Error() string {
	return fmt.Sprintf("the records of the two clusters differ at offset %d", e.Offset)
}
