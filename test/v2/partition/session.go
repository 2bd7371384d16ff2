package partition

import (
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Limits on producer sessions. They are part of the state machine and must be the same on all
// replicas, so changing one requires a command that switches it at a fixed log position.
const (
	// Batches remembered per session; the clients' in-flight limit.
	windowBatches       = 5
	sessionMillisMax    = 7 * 24 * 3600 * 1000 // idle time before expiry, by the log's clock
	sessionsMax         = 32_768               // per partition
	expiredPerApplyMax  = 64
	sequenceDistanceMax = 1 << 30 // sequences wrap; one further back counts as ahead
)

// batchInfo is the sequence range and offset of an accepted batch, kept for deduplication.
type batchInfo struct {
	base, count int32
	offset      raftcore.Offset
}

// session is the deduplication state of one idempotent producer. It is created with the producer's
// first accepted batch.
type session struct {
	id      int64
	epoch   int16
	length  int8 // number of batches in window
	changed bool // whether it is listed in sessionTable.changed
	// written counts the records accepted in this epoch. It distinguishes old sequence numbers from
	// unused ones.
	written    uint64
	timeMillis int64                    // the log's clock at the latest batch
	window     [windowBatches]batchInfo // the latest batches, oldest first
	older      *session
	newer      *session
}

func (s *session) recentBatches() []batchInfo { return s.window[:s.length] }

func (s *session) last() batchInfo { return s.window[s.length-1] }

func (s *session) push(b batchInfo) {
	if s.length == windowBatches {
		copy(s.window[:], s.window[1:])
		s.length--
	}
	s.window[s.length] = b
	s.length++
}

// checkSequence validates a batch's producer epoch and sequence number. s is nil if the producer
// has no session. The offset is meaningful only for a Duplicate.
func (s *session) checkSequence(epoch int16, base int32, count int) (raftcore.Verdict, raftcore.Offset) {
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

func (s *session) nextSequence() int32 {
	return recordbatch.NextSequence(s.last().base, int(s.last().count))
}

// checkDuplicate classifies a batch with an unexpected sequence number as a duplicate or a gap.
func (s *session) checkDuplicate(base int32, count int) (raftcore.Verdict, raftcore.Offset) {
	for _, w := range s.recentBatches() {
		if w.base == base && int(w.count) == count {
			return raftcore.Duplicate, w.offset
		}
	}
	behind, window := s.distanceBehind(base), s.distanceBehind(s.window[0].base)
	if behind <= sequenceDistanceMax && uint64(behind) <= s.written && behind-int64(count) >= window {
		return raftcore.Duplicate, -1 // stored, but its offset is no longer known
	}
	return raftcore.SequenceGap, -1
}

// distanceBehind returns how many records base lies before the next expected sequence number.
func (s *session) distanceBehind(base int32) int64 {
	return int64((uint32(s.nextSequence()) - uint32(base)) & math.MaxInt32)
}

func (s *session) accept(epoch int16, b batchInfo, timeMillis int64) {
	if epoch > s.epoch {
		s.epoch, s.written, s.length = epoch, 0, 0
	}
	s.written += uint64(b.count)
	s.timeMillis = timeMillis
	s.push(b)
}

// sessionTable holds all producer sessions in a map and in an LRU list, which is ordered by the
// offset of each session's latest batch.
type sessionTable struct {
	byID           map[int64]*session
	oldest, newest *session
	changed        []*session // sessions modified since the last write
}

// use marks s as the most recently used session, adding it if it is new.
func (l *sessionTable) use(s *session) {
	if l.byID == nil {
		l.byID = map[int64]*session{}
	}
	if l.byID[s.id] == nil {
		l.byID[s.id] = s
	} else {
		l.unlink(s)
	}
	s.older = l.newest
	if l.newest != nil {
		l.newest.newer = s
	} else {
		l.oldest = s
	}
	l.newest = s
}

func (l *sessionTable) unlink(s *session) {
	if s.older != nil {
		s.older.newer = s.newer
	} else {
		l.oldest = s.newer
	}
	if s.newer != nil {
		s.newer.older = s.older
	} else {
		l.newest = s.older
	}
	s.older, s.newer = nil, nil
}

func (l *sessionTable) markChanged(s *session) {
	if !s.changed {
		s.changed = true
		l.changed = append(l.changed, s)
	}
}

// dropOldest evicts the least recently used session if there are too many sessions or, when expired
// is true, if it has been idle for too long.
func (l *sessionTable) dropOldest(nowMillis int64, expired bool) (id int64, ok bool) {
	s := l.oldest
	if s == nil || len(l.byID) <= sessionsMax && (!expired || nowMillis-s.timeMillis <= sessionMillisMax) {
		return 0, false
	}
	l.unlink(s)
	delete(l.byID, s.id)
	return s.id, true
}
