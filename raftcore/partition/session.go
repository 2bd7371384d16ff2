package partition

import (
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits of producer sessions. They are part of the replicated state machine, so changing one
// requires a new raftcore.Version.
const (
	// dedupWindowBatches is the number of recent batches remembered per producer to detect
	// duplicates. It is also the clients' limit on batches in flight.
	dedupWindowBatches = 5
	// sessionIdleMillisMax is how long a producer may go without an accepted batch before its
	// session expires. It is measured by the leaders' timestamps in the log.
	sessionIdleMillisMax = 7 * 24 * 3600 * 1000
	// legacySessionsMax limits the producer sessions per partition before cluster version 3. Later
	// versions take the limit from the Limits type.
	legacySessionsMax          = 32_768
	sessionsExpiredPerApplyMax = 64
	// sequenceWraparoundThreshold resolves wraparound of sequence numbers. A sequence number that
	// is more than this far behind the expected one is treated as being ahead of it.
	sequenceWraparoundThreshold = 1 << 30
)

// batchMeta is the base sequence, record count and first offset of an accepted batch.
type batchMeta struct {
	baseSequence, recordCount int32
	offset                    raftcore.Offset
}

// producerSession is the deduplication state of one idempotent producer. It is created by the
// producer's first accepted batch. It holds only the last batch, because most producers append only
// once. Any earlier batches are in a separate dedupWindow.
type producerSession struct {
	producerID int64
	lastBatch  batchMeta // most recently accepted batch
	// recordsWritten counts the records accepted in this producer epoch. Sequence numbers wrap
	// around, so the count is needed to determine whether an earlier sequence number was ever used.
	recordsWritten uint64
	lastUsedMillis int64 // append time of the last batch
	epoch          int16
	// Number of batches before lastBatch that are remembered to detect duplicates.
	dedupWindowLen int8
	dirty          bool // modified since it was last stored
	// dedupWindowSlot locates the producer's batches before lastBatch, which are remembered to
	// detect duplicates. It is a slot in producerSessionTable.dedupWindowSlab, or 0 if there are
	// none.
	dedupWindowSlot slabRef
	lruPrev         slabRef // lruPrev and lruNext link the sessions from least to most recently used
	lruNext         slabRef
}

// dedupWindow holds a producer's recent batches for deduplication, oldest first. It excludes the
// last batch, which is in the producerSession.
type dedupWindow [dedupWindowBatches - 1]batchMeta

// checkSequence validates a batch's producer epoch and base sequence. window holds the producer's
// recent batches, excluding s.lastBatch. The returned offset is meaningful only for Duplicate.
//
// A nil s means that the producer has no session, and yields UnknownProducer. The caller must check
// separately whether the batch may start a new session.
func (s *producerSession) checkSequence(
	window []batchMeta, epoch int16, base int32, count int,
) (raftcore.Verdict, raftcore.Offset) {
	switch {
	case s == nil:
		return raftcore.UnknownProducer, -1
	case epoch < s.epoch:
		return raftcore.Fenced, -1
	case epoch > s.epoch && base != 0:
		return raftcore.SequenceGap, -1
	case epoch > s.epoch || base == s.nextSequence():
		return raftcore.Accepted, -1
	}
	return s.checkDuplicate(window, base, count)
}

func (s *producerSession) nextSequence() int32 {
	return recordbatch.NextSequence(s.lastBatch.baseSequence, int(s.lastBatch.recordCount))
}

// checkDuplicate classifies a batch with an unexpected sequence as either a duplicate or a sequence
// gap.
func (s *producerSession) checkDuplicate(
	window []batchMeta, base int32, count int,
) (raftcore.Verdict, raftcore.Offset) {
	first := s.lastBatch
	if len(window) > 0 {
		first = window[0]
	}

	for _, b := range window {
		if b.baseSequence == base && int(b.recordCount) == count {
			return raftcore.Duplicate, b.offset
		}
	}

	if s.lastBatch.baseSequence == base && int(s.lastBatch.recordCount) == count {
		return raftcore.Duplicate, s.lastBatch.offset
	}

	behind := s.distanceBehindNextSequence(base)
	if behind <= sequenceWraparoundThreshold && uint64(behind) <= s.recordsWritten &&
		behind-int64(count) >= s.distanceBehindNextSequence(first.baseSequence) {
		return raftcore.Duplicate, -1 // older than all remembered batches, so its offset is unknown
	}
	return raftcore.SequenceGap, -1
}

// distanceBehindNextSequence returns how many sequence numbers base is behind the next expected
// one, allowing for wraparound.
func (s *producerSession) distanceBehindNextSequence(base int32) int64 {
	return int64((uint32(s.nextSequence()) - uint32(base)) & math.MaxInt32)
}
