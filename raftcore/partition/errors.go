package partition

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Errors returned when opening or reading a partition.
var (
	// ErrOutOfRange means that an offset is not between the log start and the high watermark. See
	// OutOfRangeError.
	ErrOutOfRange = errors.New("partition: offset out of range")
	// ErrCorrupt means that the stored state is inconsistent and the replica is unusable.
	ErrCorrupt = errors.New("partition: stored state is corrupt")
)

// ErrTooManyProducers rejects the first batch of a new producer. The partition already keeps state
// for the maximum number of producers (Limits.SessionsMost), and none has been idle long enough to
// expire. The condition is temporary.
var ErrTooManyProducers = errors.New(
	"partition: too many new producers in the last 15 minutes; reuse producers instead of creating one per append")

// ErrProducerMemoryFull rejects the first batch of a new producer, while the node has no memory for more
// producers. The condition is temporary.
var ErrProducerMemoryFull = errors.New("partition: the node's memory for the state of producers is full; " +
	capacity.ProducerMemory.Remedy)

// ErrOffsetInUse means that a batch had to be stored at a specific offset (see
// AppendOptions.KeepOffsets), but the log already extends beyond that offset.
var ErrOffsetInUse = errors.New("partition: cannot append the batch at its own offsets, " +
	"because the partition already extends beyond its base offset")

// UnexpectedOffsetError rejects a conditional append or a Skip.
type UnexpectedOffsetError struct {
	Expected, HighWatermark raftcore.Offset
}

func (e *UnexpectedOffsetError) Error() string {
	return fmt.Sprintf("the append expects the partition to end at offset %d, but the partition ends at offset %d",
		e.Expected, e.HighWatermark)
}

// ErrStaleCompactionStep rejects a compaction step (a Replacement command) that was computed from
// an earlier state of the partition.
var ErrStaleCompactionStep = errors.New(
	"partition: the partition was truncated or compacted after this compaction step was computed")

// OutOfRangeError wraps ErrOutOfRange. It holds the requested offset, and the partition's log start
// offset and high watermark at the time of the read.
type OutOfRangeError struct {
	Offset, LogStart, HighWatermark raftcore.Offset
}

func (e *OutOfRangeError) Error() string {
	return fmt.Sprintf("%v: requested offset %d, but the log start offset is %d and the high watermark is %d",
		ErrOutOfRange, e.Offset, e.LogStart, e.HighWatermark)
}

// Unwrap returns ErrOutOfRange.
func (e *OutOfRangeError) Unwrap() error { return ErrOutOfRange }

func corruptErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}
