package partition

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// producerSessionTable holds a partition's producer sessions (the deduplication state of each
// idempotent producer). They are indexed by producer ID and linked in an LRU list. The list is
// ordered by the offset of each session's last batch.
type producerSessionTable struct {
	byProducerID         sessionHashTable
	sessionSlab          slab[producerSession]
	dedupWindowSlab      slab[dedupWindow]
	lruOldest, lruNewest slabRef
	dirtySessions        []*producerSession // sessions modified since they were last stored
	// These two fields save memory for idle producers. If a producer's last batch is before the
	// offset dedupTrimBeforeOffset, its session forgets all earlier batches. A scan of sessionSlab,
	// from the highest slot down, frees their memory gradually. dedupTrimNextSlot is the next
	// slot to scan, or 0 if the scan is finished.
	dedupTrimBeforeOffset raftcore.Offset
	dedupTrimNextSlot     slabRef
}

func (l *producerSessionTable) len() int { return l.byProducerID.usedSlots }

// find returns a producer's session and its slot, or nil and 0 if there is none.
func (l *producerSessionTable) find(id int64) (*producerSession, slabRef) {
	if p := l.byProducerID.find(&l.sessionSlab, id); p != 0 {
		return l.sessionSlab.at(p), p
	}
	return nil, 0
}

// dedupWindowOf returns the recent batches of session s, oldest first, excluding s.lastBatch. s may
// be nil.
func (l *producerSessionTable) dedupWindowOf(s *producerSession) []batchMeta {
	if s == nil || s.dedupWindowSlot == 0 || s.lastBatch.offset < l.dedupTrimBeforeOffset {
		return nil
	}
	return l.dedupWindowSlab.at(s.dedupWindowSlot)[:s.dedupWindowLen]
}

// rememberAcceptedBatch adds an accepted batch to the session in slot p, and makes that session the
// most recently used. If p is 0, it creates the session.
func (l *producerSessionTable) rememberAcceptedBatch(p slabRef, id int64, epoch int16, b batchMeta, timeMillis int64) {
	if p == 0 {
		p = l.allocSession(producerSession{producerID: id, epoch: epoch})
		l.byProducerID.add(&l.sessionSlab, id, p)
	} else {
		l.removeFromLRU(l.sessionSlab.at(p))
	}

	l.appendToLRU(p)
	s := l.sessionSlab.at(p)
	if epoch > s.epoch {
		s.epoch = epoch
		s.recordsWritten = 0
		s.lastBatch = batchMeta{}
	}

	if s.lastBatch.offset < l.dedupTrimBeforeOffset || s.lastBatch.recordCount == 0 {
		l.freeDedupWindow(s)
	}
	if s.lastBatch.recordCount > 0 {
		l.appendToDedupWindow(s, s.lastBatch)
	}

	s.lastBatch = b
	s.lastUsedMillis = timeMillis
	s.recordsWritten += uint64(b.recordCount)
	if !s.dirty {
		s.dirty = true
		l.dirtySessions = append(l.dirtySessions, s)
	}
}

// allocSession copies s into a new slot. The caller must add the slot to the hash table and the LRU
// list.
func (l *producerSessionTable) allocSession(s producerSession) slabRef {
	p, at := l.sessionSlab.alloc()
	*at = s
	return p
}

// appendToDedupWindow adds b to the dedup window of s: the producer's recent batches other than its
// last one. If the window is full, its oldest batch is evicted.
func (l *producerSessionTable) appendToDedupWindow(s *producerSession, b batchMeta) {
	if s.dedupWindowSlot == 0 {
		s.dedupWindowSlot, _ = l.dedupWindowSlab.alloc()
	}

	window := l.dedupWindowSlab.at(s.dedupWindowSlot)
	if int(s.dedupWindowLen) == len(window) {
		copy(window[:], window[1:])
		s.dedupWindowLen--
	}

	window[s.dedupWindowLen] = b
	s.dedupWindowLen++
}

func (l *producerSessionTable) freeDedupWindow(s *producerSession) {
	if s.dedupWindowSlot != 0 {
		l.dedupWindowSlab.release(s.dedupWindowSlot)
		s.dedupWindowSlot = 0
		s.dedupWindowLen = 0
	}
}

// appendToLRU appends a session to the LRU list as the most recently used.
func (l *producerSessionTable) appendToLRU(p slabRef) {
	s := l.sessionSlab.at(p)
	s.lruPrev = l.lruNewest
	s.lruNext = 0
	if l.lruNewest != 0 {
		l.sessionSlab.at(l.lruNewest).lruNext = p
	} else {
		l.lruOldest = p
	}
	l.lruNewest = p
}

func (l *producerSessionTable) removeFromLRU(s *producerSession) {
	if s.lruPrev != 0 {
		l.sessionSlab.at(s.lruPrev).lruNext = s.lruNext
	} else {
		l.lruOldest = s.lruNext
	}

	if s.lruNext != 0 {
		l.sessionSlab.at(s.lruNext).lruPrev = s.lruPrev
	} else {
		l.lruNewest = s.lruPrev
	}
}

// leastRecentlyUsed returns the least recently used session, or nil.
func (l *producerSessionTable) leastRecentlyUsed() *producerSession {
	if l.lruOldest == 0 {
		return nil
	}
	return l.sessionSlab.at(l.lruOldest)
}

// evictLeastRecentlyUsed removes the least recently used session. Removing the last session also
// frees the hash table and the slabs.
func (l *producerSessionTable) evictLeastRecentlyUsed() {
	s := l.leastRecentlyUsed()
	p := l.lruOldest
	l.removeFromLRU(s)
	l.freeDedupWindow(s)
	l.byProducerID.remove(&l.sessionSlab, s.producerID)
	l.sessionSlab.release(p)
	if l.lruOldest == 0 {
		*l = producerSessionTable{dirtySessions: l.dirtySessions, dedupTrimBeforeOffset: l.dedupTrimBeforeOffset}
	}
}

// shrinkIfSparse moves the sessions to smaller slabs once a third of the slots is free. Each partition
// would otherwise keep the memory of its largest burst of producers. No session may be dirty.
func (l *producerSessionTable) shrinkIfSparse() {
	if free := len(l.sessionSlab.freeSlots); free < 8*slabChunkLen || 2*free < l.len() {
		return
	}

	next := producerSessionTable{dedupTrimBeforeOffset: l.dedupTrimBeforeOffset}
	for s := l.leastRecentlyUsed(); s != nil; s = l.nextInLRU(s) {
		moved := *s
		moved.dedupWindowSlot, moved.dedupWindowLen = 0, 0
		for _, batch := range l.dedupWindowOf(s) {
			next.appendToDedupWindow(&moved, batch)
		}
		next.appendToLRU(next.allocSession(moved))
	}

	next.byProducerID.rebuild(&next.sessionSlab, l.len())
	*l = next
}

// nextInLRU returns the next more recently used session after s, or nil.
func (l *producerSessionTable) nextInLRU(s *producerSession) *producerSession {
	if s.lruNext == 0 {
		return nil
	}
	return l.sessionSlab.at(s.lruNext)
}

// trimDedupWindows saves memory for idle producers. If a producer's last batch precedes the given
// offset, its session forgets all earlier batches. freeTrimmedDedupWindows frees their memory
// later.
func (l *producerSessionTable) trimDedupWindows(before raftcore.Offset) {
	l.dedupTrimBeforeOffset = before
	l.dedupTrimNextSlot = l.sessionSlab.highestSlot
}

// freeTrimmedDedupWindows frees the memory of the old batches that trimDedupWindows has dropped.
// Until they are freed, dedupWindowOf ignores them. To spread out the work, each call checks at
// most n sessions.
func (l *producerSessionTable) freeTrimmedDedupWindows(n int) {
	for ; n > 0 && l.dedupTrimNextSlot > 0; n-- {
		if s := l.sessionSlab.at(l.dedupTrimNextSlot); s.lastBatch.offset < l.dedupTrimBeforeOffset {
			l.freeDedupWindow(s)
		}
		l.dedupTrimNextSlot--
	}
}

// sessionLoader rebuilds a producerSessionTable from stored sessions, which arrive in producer ID
// order.
type sessionLoader struct {
	*producerSessionTable
	loadedSessions []loadedSession
}

type loadedSession struct {
	lastBatchOffset raftcore.Offset
	slabRef
}

// add adds a producer session that was loaded from the store. window holds the earlier batches that
// the session remembers to detect duplicates; the last batch is in s itself.
func (l *sessionLoader) add(s producerSession, window dedupWindow) {
	if s.lastBatch.offset < l.dedupTrimBeforeOffset {
		s.dedupWindowLen = 0
	}

	if s.dedupWindowLen > 0 {
		var at *dedupWindow
		s.dedupWindowSlot, at = l.dedupWindowSlab.alloc()
		*at = window
	}

	l.loadedSessions = append(l.loadedSessions, loadedSession{
		s.lastBatch.offset, l.producerSessionTable.allocSession(s),
	})
}

// buildLRUList builds the hash table and the LRU list for the producer sessions loaded from the
// store. It orders the list by the offset of each session's last batch, and returns the end offset
// of the newest batch. It returns ErrCorrupt if the batches of two sessions overlap.
func (l *sessionLoader) buildLRUList() (end raftcore.Offset, err error) {
	if len(l.loadedSessions) > 0 {
		l.byProducerID.rebuild(&l.sessionSlab, len(l.loadedSessions))
	}

	slices.SortFunc(l.loadedSessions, func(a, b loadedSession) int {
		return cmp.Compare(a.lastBatchOffset, b.lastBatchOffset)
	})
	for _, o := range l.loadedSessions {
		s := l.sessionSlab.at(o.slabRef)
		if o.lastBatchOffset < end {
			return 0, corruptErrorf("producer %d and another producer are both recorded as having written offset %d",
				s.producerID, o.lastBatchOffset)
		}
		end = o.lastBatchOffset + raftcore.Offset(s.lastBatch.recordCount)
		l.appendToLRU(o.slabRef)
	}

	return end, nil
}
