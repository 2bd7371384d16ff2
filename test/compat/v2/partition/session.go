package partition

import (
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits on producer sessions. They are part of the state machine and must be the same on all
// replicas, so changing one requires a command that switches it at a fixed log position.
const (
	// dedupWindowBatches is how many batches a session keeps for deduplication. It equals the
	// clients' limit on batches in flight.
	dedupWindowBatches       = 5
	sessionIdleMillisMax     = 7 * 24 * 3600 * 1000 // idle time before expiry, by entry timestamps
	sessionsMax              = 32_768               // per partition
	idleEvictionsPerApplyMax = 64
	// Sequence numbers wrap around. A number that is more than sequenceDistanceMax behind the
	// expected one is therefore treated as being ahead.
	sequenceDistanceMax = 1 << 30
)

// dedupBatchMetadata is the sequence range and offset of an accepted batch, kept for deduplication.
type dedupBatchMetadata struct {
	baseSequence, count int32
	offset              raftcore.Offset
}

// producerSession is the deduplication state of one idempotent producer. It is created with the
// producer's first accepted batch.
type producerSession struct {
	id             int64
	epoch          int16
	dedupWindowLen int8 // number of batches in dedupWindow
	dirty          bool // whether it is listed in producerSessionTable.dirtySessions
	// recordsInEpoch counts the records accepted in this producer epoch. It shows whether a
	// sequence number below the expected one was really used (a duplicate) or not (a gap).
	recordsInEpoch uint64
	lastUsedMillis int64                                  // entry timestamp of the latest batch
	dedupWindow    [dedupWindowBatches]dedupBatchMetadata // the latest batches, oldest first
	lruOlder       *producerSession
	lruNewer       *producerSession
}

func (s *producerSession) recentBatches() []dedupBatchMetadata {
	return s.dedupWindow[:s.dedupWindowLen]
}

func (s *producerSession) lastBatch() dedupBatchMetadata { return s.dedupWindow[s.dedupWindowLen-1] }

func (s *producerSession) addToDedupWindow(b dedupBatchMetadata) {
	if s.dedupWindowLen == dedupWindowBatches {
		copy(s.dedupWindow[:], s.dedupWindow[1:])
		s.dedupWindowLen--
	}
	s.dedupWindow[s.dedupWindowLen] = b
	s.dedupWindowLen++
}

// checkSequence validates a batch's producer epoch and sequence number. s is nil if the producer
// has no session. The offset is meaningful only for a Duplicate.
func (s *producerSession) checkSequence(epoch int16, base int32, count int) (raftcore.Verdict, raftcore.Offset) {
	switch {
	case s == nil && base != 0:
		return raftcore.UnknownProducer, -1
	case s == nil:
		return raftcore.Accepted, -1
	case epoch < s.epoch:
		return raftcore.Fenced, -1
	case epoch > s.epoch && base != 0:
		return raftcore.SequenceGap, -1
	case epoch > s.epoch || base == s.nextSequence():
		return raftcore.Accepted, -1
	}
	return s.checkDuplicate(base, count)
}

func (s *producerSession) nextSequence() int32 {
	return recordbatch.NextSequence(s.lastBatch().baseSequence, int(s.lastBatch().count))
}

// checkDuplicate classifies a batch with an unexpected sequence number as a duplicate or a gap.
func (s *producerSession) checkDuplicate(base int32, count int) (raftcore.Verdict, raftcore.Offset) {
	for _, w := range s.recentBatches() {
		if w.baseSequence == base && int(w.count) == count {
			return raftcore.Duplicate, w.offset
		}
	}
	behind, window := s.sequenceDistanceBehind(base), s.sequenceDistanceBehind(s.dedupWindow[0].baseSequence)
	if behind <= sequenceDistanceMax && uint64(behind) <= s.recordsInEpoch && behind-int64(count) >= window {
		return raftcore.Duplicate, -1 // an old duplicate whose offset is no longer known
	}
	return raftcore.SequenceGap, -1
}

// sequenceDistanceBehind returns the next expected sequence number minus base, allowing for
// wraparound.
func (s *producerSession) sequenceDistanceBehind(base int32) int64 {
	return int64((uint32(s.nextSequence()) - uint32(base)) & math.MaxInt32)
}

func (s *producerSession) recordAcceptedBatch(epoch int16, b dedupBatchMetadata, timeMillis int64) {
	if epoch > s.epoch {
		s.epoch, s.recordsInEpoch, s.dedupWindowLen = epoch, 0, 0
	}
	s.recordsInEpoch += uint64(b.count)
	s.lastUsedMillis = timeMillis
	s.addToDedupWindow(b)
}

// producerSessionTable holds all producer sessions in a map and in an LRU list, which is ordered by
// the offset of each session's latest batch.
type producerSessionTable struct {
	byID           map[int64]*producerSession
	oldest, newest *producerSession
	dirtySessions  []*producerSession // sessions modified since the last write
}

// markUsed marks s as the most recently used session, adding it if it is new.
func (l *producerSessionTable) markUsed(s *producerSession) {
	if l.byID == nil {
		l.byID = map[int64]*producerSession{}
	}
	if l.byID[s.id] == nil {
		l.byID[s.id] = s
	} else {
		l.removeFromLRUList(s)
	}
	s.lruOlder = l.newest
	if l.newest != nil {
		l.newest.lruNewer = s
	} else {
		l.oldest = s
	}
	l.newest = s
}

func (l *producerSessionTable) removeFromLRUList(s *producerSession) {
	if s.lruOlder != nil {
		s.lruOlder.lruNewer = s.lruNewer
	} else {
		l.oldest = s.lruNewer
	}
	if s.lruNewer != nil {
		s.lruNewer.lruOlder = s.lruOlder
	} else {
		l.newest = s.lruOlder
	}
	s.lruOlder, s.lruNewer = nil, nil
}

func (l *producerSessionTable) markDirty(s *producerSession) {
	if !s.dirty {
		s.dirty = true
		l.dirtySessions = append(l.dirtySessions, s)
	}
}

// evictOldestIfDue evicts the least recently used session if there are more than sessionsMax
// sessions. If evictIdle is true, it also evicts that session if it has been idle for too long.
func (l *producerSessionTable) evictOldestIfDue(nowMillis int64, evictIdle bool) (id int64, ok bool) {
	s := l.oldest
	if s == nil || len(l.byID) <= sessionsMax && (!evictIdle || nowMillis-s.lastUsedMillis <= sessionIdleMillisMax) {
		return 0, false
	}
	l.removeFromLRUList(s)
	delete(l.byID, s.id)
	return s.id, true
}
