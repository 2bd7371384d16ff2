package partition

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
)

// This file holds the decisions that turn a partition's state into a response on which a client
// acts irreversibly. The Kafka listener, the gRPC services and the simulator all use them.

// AppendOutcome returns the outcome to report to the producer of a batch. A duplicate is a success
// only if its producer ID, epoch, sequence and record count match a remembered batch. A batch with
// an older sequence may hold new records, from a producer that restarted its sequence, and is
// rejected as out of order. A real retry always matches, since producers keep at most windowBatches
// batches in flight.
//
// The state machine stores neither kind, so this rule does not depend on the cluster version.
func AppendOutcome(o raftcore.Outcome) raftcore.Outcome {
	if o.Verdict == raftcore.Duplicate && o.Offset < 0 {
		o.Verdict = raftcore.SequenceGap
	}
	return o
}

// Unconfirmed is the confirmed high watermark of a caller that has not asked the leader for one.
const Unconfirmed raftcore.Offset = -1

// ErrUnconfirmed means that an offset is beyond the end of a replica's stored log, which may lag
// behind what clients have seen. Only a confirmed high watermark can show whether it is valid.
var ErrUnconfirmed = errors.New("partition: the offset is beyond this replica's stored high watermark")

// CheckOffset returns nil if a consumer may read from offset. logStart and high are the bounds in
// any replica's store. confirmed is a high watermark that the leader confirmed by ReadIndex after
// the request arrived, or Unconfirmed. The error is ErrUnconfirmed, or an *OutOfRangeError, which
// makes consumers reset their position.
func CheckOffset(offset, logStart, high, confirmed raftcore.Offset) error {
	high = max(high, confirmed)
	if offset > high && confirmed == Unconfirmed {
		return ErrUnconfirmed
	}
	if offset < logStart || offset > high {
		return &OutOfRangeError{Offset: offset, LogStart: logStart, HighWatermark: high}
	}
	return nil
}
