package partition

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
)

// This file decides the responses that make a client take an irreversible step. They report whether
// an append succeeded, whether a consumer's offset is out of range, and whether a read of a
// compacted partition is complete. The Kafka listener, the gRPC services and the simulator share
// this code.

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

// UnconfirmedHighWatermark is passed to CheckFetchOffset by a caller that has not asked the leader
// to confirm the high watermark.
const UnconfirmedHighWatermark raftcore.Offset = -1

// ErrOffsetUnconfirmed means that an offset is beyond the end of this replica's log. The offset may
// still be valid, because the replica may be lagging. The caller must get the high watermark
// confirmed by the leader and check again.
var ErrOffsetUnconfirmed = errors.New("partition: the offset is beyond this replica's stored high watermark")

// CheckFetchOffset returns nil if a consumer may read from offset.
//
// logStart and high are the bounds stored by any replica. confirmed is a high watermark that the
// leader confirmed by ReadIndex after the request arrived, or UnconfirmedHighWatermark.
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

// IsCompactionCaughtUp reports whether this replica may serve a read of a compacted partition.
// Each argument is the offset up to which a replica has completed log compaction. The leader must
// have reported leaderCleanEnd after the request arrived.
//
// A replica whose compaction is behind the leader's could serve a key's old value. While catching
// up, it could then remove the key's tombstone before the client reads it. The client would never
// learn of the deletion.
func IsCompactionCaughtUp(localCleanEnd, leaderCleanEnd raftcore.Offset) bool {
	return localCleanEnd >= leaderCleanEnd
}

// ExtendReadEndOffset returns the new end offset for a client that is reading a partition to its
// end. end is the client's current end offset, and c is the compaction state that came with the
// last chunk it read.
//
// The end may have to advance, because log compaction may have removed a key's old value while the
// key's new value lies beyond end. The client would otherwise miss that key.
func ExtendReadEndOffset(end raftcore.Offset, c CompactionState) raftcore.Offset {
	return max(end, c.Horizon)
}
