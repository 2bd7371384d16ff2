package partition

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
)

// This file decides the responses on which a client acts irreversibly: whether an append succeeded,
// and whether a consumer's offset is out of range. The Kafka listener, the gRPC services and the
// simulator share this code.

// AppendOutcome returns the outcome to report to the producer of a batch. It turns a Duplicate
// whose offset is unknown into a SequenceGap.
//
// Such a batch has an old sequence but matches no remembered batch, so it may hold new records from
// a producer that restarted its sequence. A real retry always matches, since producers keep at most
// dedupWindowBatches batches in flight. The state machine stores the batch in neither case, so this
// rule does not depend on the cluster version.
func AppendOutcome(o raftcore.Outcome) raftcore.Outcome {
	if o.Verdict == raftcore.Duplicate && o.Offset < 0 {
		o.Verdict = raftcore.SequenceGap
	}
	return o
}

// UnconfirmedWatermark is passed to CheckOffset by a caller that has not asked the leader to
// confirm the high watermark.
const UnconfirmedWatermark raftcore.Offset = -1

// ErrOffsetUnconfirmed means that an offset is beyond the end of a replica's stored log, which may
// lag behind what clients have seen. Only a confirmed high watermark can show whether it is valid.
var ErrOffsetUnconfirmed = errors.New("partition: the offset is beyond this replica's stored high watermark")

// CheckOffset returns nil if a consumer may read from offset. logStart and high are the bounds in
// any replica's store. confirmed is a high watermark that the leader confirmed by ReadIndex after
// the request arrived, or UnconfirmedWatermark. The error is ErrOffsetUnconfirmed, or an
// *OutOfRangeError, which makes consumers reset their position.
func CheckOffset(offset, logStart, high, confirmed raftcore.Offset) error {
	high = max(high, confirmed)
	if offset > high && confirmed == UnconfirmedWatermark {
		return ErrOffsetUnconfirmed
	}
	if offset < logStart || offset > high {
		return &OutOfRangeError{Offset: offset, LogStart: logStart, HighWatermark: high}
	}
	return nil
}
