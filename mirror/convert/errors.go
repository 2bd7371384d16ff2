package convert

import (
	"errors"
	"fmt"
)

// ErrSourceBehind means that the source's log ends before the copy does. That is normal for a moment
// after a leader change at the source.
var ErrSourceBehind = errors.New("the source's log is shorter than the copy")

// DivergedError means that the source and the copy differ at an offset.
type DivergedError struct{ Offset int64 }

func (e *DivergedError) Error() string {
	return fmt.Sprintf("the records of the two clusters differ at offset %d", e.Offset)
}

// UncopyableError means that the source has records that this cluster cannot store: one record
// above a size limit, or a batch that cannot be decoded. Once the items that Convert returned with
// the error are stored, the copy ends at From. After a skip to To, a new Cursor whose Tail starts
// at To continues the copy.
type UncopyableError struct {
	From, To int64 // To is exclusive
	Cause    error
}

func (e *UncopyableError) Error() string {
	if e.To == e.From+1 {
		return fmt.Sprintf("the record at offset %d cannot be copied: %v", e.From, e.Cause)
	}
	return fmt.Sprintf("the records at offsets %d to %d cannot be copied: %v", e.From, e.To-1, e.Cause)
}

func (e *UncopyableError) Unwrap() error { return e.Cause }
