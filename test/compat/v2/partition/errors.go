package partition

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Errors returned when opening or reading a partition.
var (
	// ErrOutOfRange means that the offset is not between the log start offset and the high
	// watermark. See OutOfRangeError.
	ErrOutOfRange = errors.New("partition: offset out of range")
	// ErrCorrupt means that the stored state is inconsistent. The replica can no longer be used.
	ErrCorrupt = errors.New("partition: stored state is corrupt")
)

// OutOfRangeError is an ErrOutOfRange that includes the valid offset range at the time of the read.
type OutOfRangeError struct {
	Offset, LogStart, HighWatermark raftcore.Offset
}

func (e *OutOfRangeError) Error() string {
	return fmt.Sprintf("%v: %d is not within log start %d and high watermark %d", ErrOutOfRange, e.Offset, e.LogStart, e.HighWatermark)
}

// Unwrap returns ErrOutOfRange.
func (e *OutOfRangeError) Unwrap() error { return ErrOutOfRange }

func corruptError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}
