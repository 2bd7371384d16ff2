package partition

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// sessionTable holds a partition's producer sessions, indexed by producer ID and linked in an LRU
// list. The list is ordered by the offset of each session's last batch.
type sessionTable struct {
	byID            sessionIndex
	sessionSlab     slab[producerSession]
	windowSlab      slab[batchWindow]
	oldest, newest  slabRef
	changedSessions []*producerSession // sessions modified since they were last stored
	// A session whose last batch is before trimmedBefore remembers only that batch. The memory of
	// its earlier batches is freed incrementally: slots 1 to lastUnsweptSlot have yet to be
	// checked.
	trimmedBefore   raftcore.Offset
	lastUnsweptSlot slabRef
}

func (l *sessionTable) len() int { return l.byID.usedSlots }

// find returns a producer's session and its slot, or nil and 0 if there is none.
func (l *sessionTable) find(id int64) (*producerSession, slabRef) {
	if p := l.byID.find(&l.sessionSlab, id); p != 0 {
		return l.sessionSlab.at(p), p
	}
	return nil, 0
}

// earlierBatches returns the batches before the last one of s, oldest first. s may be nil.
func (l *sessionTable) earlierBatches(s *producerSession) []batchMeta {
	if s == nil || s.windowRef == 0 || s.lastBatch.offset < l.trimmedBefore {
		return nil
	}
	return l.windowSlab.at(s.windowRef)[:s.windowLen]
}

// recordBatch records a batch in the session at p and makes that session the most recently used. If
// p is 0, it creates the session.
func (l *sessionTable) recordBatch(p slabRef, id int64, epoch int16, b batchMeta, timeMillis int64) {
	if p == 0 {
		p = l.add(producerSession{producerID: id, epoch: epoch})
		l.byID.add(&l.sessionSlab, id, p)
	} else {
		l.unlink(l.sessionSlab.at(p))
	}
	l.link(p)
	s := l.sessionSlab.at(p)
	if epoch > s.epoch {
		s.epoch, s.recordsWritten, s.lastBatch = epoch, 0, batchMeta{}
	}
	if s.lastBatch.offset < l.trimmedBefore || s.lastBatch.recordCount == 0 {
		l.freeWindow(s)
	}
	if s.lastBatch.recordCount > 0 {
		l.pushWindow(s, s.lastBatch)
	}
	s.lastBatch, s.lastUsedMillis = b, timeMillis
	s.recordsWritten += uint64(b.recordCount)
	if !s.changed {
		s.changed = true
		l.changedSessions = append(l.changedSessions, s)
	}
}

// add stores s in the slab without indexing or linking it.
func (l *sessionTable) add(s producerSession) slabRef {
	p, at := l.sessionSlab.alloc()
	*at = s
	return p
}

// pushWindow appends b to the window of s, evicting the oldest batch if the window is full.
func (l *sessionTable) pushWindow(s *producerSession, b batchMeta) {
	if s.windowRef == 0 {
		s.windowRef, _ = l.windowSlab.alloc()
	}
	window := l.windowSlab.at(s.windowRef)
	if int(s.windowLen) == len(window) {
		copy(window[:], window[1:])
		s.windowLen--
	}
	window[s.windowLen] = b
	s.windowLen++
}

func (l *sessionTable) freeWindow(s *producerSession) {
	if s.windowRef != 0 {
		l.windowSlab.release(s.windowRef)
		s.windowRef, s.windowLen = 0, 0
	}
}

// link appends a session to the LRU list as the most recently used.
func (l *sessionTable) link(p slabRef) {
	s := l.sessionSlab.at(p)
	s.lruPrev, s.lruNext = l.newest, 0
	if l.newest != 0 {
		l.sessionSlab.at(l.newest).lruNext = p
	} else {
		l.oldest = p
	}
	l.newest = p
}

func (l *sessionTable) unlink(s *producerSession) {
	if s.lruPrev != 0 {
		l.sessionSlab.at(s.lruPrev).lruNext = s.lruNext
	} else {
		l.oldest = s.lruNext
	}
	if s.lruNext != 0 {
		l.sessionSlab.at(s.lruNext).lruPrev = s.lruPrev
	} else {
		l.newest = s.lruPrev
	}
}

// leastRecent returns the least recently used session, or nil.
func (l *sessionTable) leastRecent() *producerSession {
	if l.oldest == 0 {
		return nil
	}
	return l.sessionSlab.at(l.oldest)
}

// dropLeastRecent removes the least recently used session. The index and the slabs never shrink, so
// they are released when the table becomes empty.
func (l *sessionTable) dropLeastRecent() {
	s, p := l.leastRecent(), l.oldest
	l.unlink(s)
	l.freeWindow(s)
	l.byID.remove(&l.sessionSlab, s.producerID)
	l.sessionSlab.release(p)
	if l.oldest == 0 {
		*l = sessionTable{changedSessions: l.changedSessions, trimmedBefore: l.trimmedBefore}
	}
}

// nextNewer returns the next more recently used session after s, or nil.
func (l *sessionTable) nextNewer(s *producerSession) *producerSession {
	if s.lruNext == 0 {
		return nil
	}
	return l.sessionSlab.at(s.lruNext)
}

// trimWindows makes the sessions whose last batch is before the given offset drop their earlier
// batches. freeTrimmedWindows frees the memory later.
func (l *sessionTable) trimWindows(before raftcore.Offset) {
	l.trimmedBefore, l.lastUnsweptSlot = before, l.sessionSlab.highestSlot
}

// freeTrimmedWindows checks the next n sessions and frees the earlier batches of those that are
// trimmed. Until then, earlierBatches hides them.
func (l *sessionTable) freeTrimmedWindows(n int) {
	for ; n > 0 && l.lastUnsweptSlot > 0; n-- {
		if s := l.sessionSlab.at(l.lastUnsweptSlot); s.lastBatch.offset < l.trimmedBefore {
			l.freeWindow(s)
		}
		l.lastUnsweptSlot--
	}
}

// sessionLoader rebuilds a sessionTable from stored sessions, which arrive in producer ID order.
type sessionLoader struct {
	*sessionTable
	loaded []loadedSession
}

type loadedSession struct {
	offset raftcore.Offset // offset of the session's last batch
	slabRef
}

// add adds a stored session and its window.
func (l *sessionLoader) add(s producerSession, window batchWindow) {
	if s.lastBatch.offset < l.trimmedBefore {
		s.windowLen = 0
	}
	if s.windowLen > 0 {
		var at *batchWindow
		s.windowRef, at = l.windowSlab.alloc()
		*at = window
	}
	l.loaded = append(l.loaded, loadedSession{s.lastBatch.offset, l.sessionTable.add(s)})
}

// finish indexes the loaded sessions, links them in LRU order, and returns the end offset of the
// newest batch. Overlapping batches count as corruption, because the LRU order would then be
// ambiguous.
func (l *sessionLoader) finish() (end raftcore.Offset, err error) {
	if len(l.loaded) > 0 {
		l.byID.build(&l.sessionSlab, len(l.loaded))
	}
	slices.SortFunc(l.loaded, func(a, b loadedSession) int { return cmp.Compare(a.offset, b.offset) })
	for _, o := range l.loaded {
		s := l.sessionSlab.at(o.slabRef)
		if o.offset < end {
			return 0, corruptErrorf("producer %d and another producer are both recorded as having written offset %d", s.producerID, o.offset)
		}
		end = o.offset + raftcore.Offset(s.lastBatch.recordCount)
		l.link(o.slabRef)
	}
	return end, nil
}
