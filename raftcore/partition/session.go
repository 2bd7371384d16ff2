package partition

import (
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits of producer sessions. They are part of the replicated state machine, so changing one
// requires a new raftcore.Version.
const (
	// Batches remembered per session; also the clients' in-flight limit.
	windowBatches = 5
	// Log time without an accepted batch before a session expires.
	sessionMillisMax = 7 * 24 * 3600 * 1000
	// Per partition before Version3; later versions use Limits.
	sessionsMax         = 32_768
	expiredPerApplyMax  = 64
	sequenceDistanceMax = 1 << 30 // sequences wrap, so a greater distance back counts as ahead
)

// batchMeta is the base sequence, record count and first offset of an accepted batch.
type batchMeta struct {
	base, count int32
	offset      raftcore.Offset
}

// session is the deduplication state of one idempotent producer, created by its first accepted
// batch. Most producers append only once, so earlier batches are stored separately to keep this
// struct small.
type session struct {
	id   int64
	last batchMeta // most recently accepted batch
	// Records accepted in this epoch; distinguishes old sequences from unused ones.
	written    uint64
	timeMillis int64 // log time of the last batch
	epoch      int16
	windowLen  int8    // number of batches in the window
	changed    bool    // the session is in sessionTable.changed
	window     slabRef // slot in sessionTable.windows, or 0 if there are no earlier batches
	older      slabRef // older and newer link the LRU list in sessionTable.all
	newer      slabRef
}

// batchWindow holds the batches before a session's last one, oldest first.
type batchWindow [windowBatches - 1]batchMeta

// checkSequence validates a batch's epoch and sequence against the session and its window of
// earlier batches. s is nil if the producer has no session and base is not 0. The offset is
// meaningful only for Duplicate.
func (s *session) checkSequence(window []batchMeta, epoch int16, base int32, count int) (raftcore.Verdict, raftcore.Offset) {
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

func (s *session) nextSequence() int32 {
	return recordbatch.NextSequence(s.last.base, int(s.last.count))
}

// checkDuplicate classifies a batch with an unexpected sequence as either a duplicate or a sequence
// gap.
func (s *session) checkDuplicate(window []batchMeta, base int32, count int) (raftcore.Verdict, raftcore.Offset) {
	first := s.last
	if len(window) > 0 {
		first = window[0]
	}
	for _, b := range window {
		if b.base == base && int(b.count) == count {
			return raftcore.Duplicate, b.offset
		}
	}
	if s.last.base == base && int(s.last.count) == count {
		return raftcore.Duplicate, s.last.offset
	}
	behind := s.distanceBack(base)
	if behind <= sequenceDistanceMax && uint64(behind) <= s.written && behind-int64(count) >= s.distanceBack(first.base) {
		return raftcore.Duplicate, -1 // older than the window, so its offset is unknown
	}
	return raftcore.SequenceGap, -1
}

// distanceBack returns how far base is before the next expected sequence, allowing for wraparound.
func (s *session) distanceBack(base int32) int64 {
	return int64((uint32(s.nextSequence()) - uint32(base)) & math.MaxInt32)
}
