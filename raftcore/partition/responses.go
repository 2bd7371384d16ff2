package partition

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
)

// This file holds the checks for responses that make a client take an irreversible step:
//
//   - whether an append succeeded
//   - whether a consumer's offset is out of range
//   - whether a read of a compacted partition is complete
//
// The Kafka listener, the gRPC services and the simulator share these checks.

// OutcomeForProducer returns the outcome to report to the producer of a batch. It turns a Duplicate
// whose offset is unknown into a SequenceGap.
//
// Such a batch has an old sequence number, but matches none of the producer's recent batches. It
// may hold new records from a producer that restarted its sequence, so it must not be reported as
// stored. A real retry always matches, because producers keep at most dedupWindowBatches batches in
// flight.
//
// The batch is not stored under either outcome. The conversion therefore does not affect replicated
// state, and applies at every cluster version.
func OutcomeForProducer(o raftcore.Outcome) raftcore.Outcome {
	if o.Verdict == raftcore.Duplicate && o.Offset < 0 {
		o.Verdict = raftcore.SequenceGap
	}
	return o
}

// UnconfirmedHighWatermark is a placeholder for the high watermark argument of CheckFetchOffset.
// Pass it if the leader has not confirmed the high watermark yet.
const UnconfirmedHighWatermark raftcore.Offset = -1

// ErrOffsetUnconfirmed means that an offset is beyond the end of this replica's log. The offset may
// still be valid, because the replica may be lagging. The caller must get the high watermark
// confirmed by the leader and check again.
var ErrOffsetUnconfirmed = errors.New("partition: the offset is beyond this replica's stored high watermark")

// CheckFetchOffset returns nil if a consumer may read from offset.
//
//   - logStart and high are the log start offset and high watermark stored by any replica.
//   - confirmed is the high watermark that the leader confirmed (by Raft's ReadIndex) after the
//     request arrived. It is UnconfirmedHighWatermark if the leader was not asked.
//
// The error is ErrOffsetUnconfirmed or an *OutOfRangeError. The latter makes consumers reset their
// position.
func CheckFetchOffset(offset, logStart, high, confirmed raftcore.Offset) error {
	high = max(high, confirmed)
	if offset > high && confirmed == UnconfirmedHighWatermark {
		return ErrOffsetUnconfirmed
	}
	if offset < logStart || offset > high {
		return &OutOfRangeError{Offset: offset, LogStart: logStart, HighWatermark: high}
	}
	return nil
}

// ErrFetchFromLeader means that the offset which a consumer requested is not in this follower's
// log. The consumer must repeat its fetch on the leader.
var ErrFetchFromLeader = errors.New("partition: the offset is not in this follower's log; fetch from the leader")

// CheckFollowerFetchOffset is like CheckFetchOffset for a follower that serves a consumer without
// contacting the leader. logStart and high are the follower's stored bounds. The only error is
// ErrFetchFromLeader, because a consumer must not reset its position based on a follower's bounds.
func CheckFollowerFetchOffset(offset, logStart, high raftcore.Offset) error {
	if offset < logStart || high < offset {
		return ErrFetchFromLeader
	}
	return nil
}

// IsCompactionCaughtUp reports whether this replica may serve a read of a compacted partition. The
// arguments are the offsets up to which this replica and the leader have completed log compaction.
// The leader's value must have been obtained after the read request arrived.
//
// A replica that is behind could serve the old value of a deleted key. It could then catch up and
// remove the key's tombstone before the client has read it. The client would never learn of the
// deletion.
func IsCompactionCaughtUp(localCleanEnd, leaderCleanEnd raftcore.Offset) bool {
	return localCleanEnd >= leaderCleanEnd
}

// ExtendReadEndOffset returns the offset at which a client must stop if it wants to read a whole
// compacted partition. end is the offset at which the client planned to stop, and c is the
// compaction state returned by its last read.
//
// The client may have to read further than planned. Compaction may have removed a key's old value
// while the key's new value lies beyond the planned end. The client would then miss that key.
func ExtendReadEndOffset(end raftcore.Offset, c CompactionState) raftcore.Offset {
	return max(end, c.Horizon)
}
