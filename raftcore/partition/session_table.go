package partition

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// sessionTable holds a partition's producer sessions, indexed by producer ID and linked in an LRU
// list. The list is ordered by the offset of each session's last batch.
type sessionTable struct {
	byID           sessionIndex
	all            slab[session]
	windows        slab[batchWindow]
	oldest, newest slabRef
	changed        []*session // sessions modified since they were last stored
	// A session whose last batch is before trimmedBefore keeps only that batch. Such windows are
	// freed incrementally: slots 1 to unswept have yet to be checked.
	trimmedBefore raftcore.Offset
	unswept       slabRef
}

func (l *sessionTable) len() int { return l.byID.used }

// find returns a producer's session and its slot, or nil and 0 if there is none.
func (l *sessionTable) find(id int64) (*session, slabRef) {
	if p := l.byID.find(&l.all, id); p != 0 {
		return l.all.at(p), p
	}
	return nil, 0
}

// window returns the batches before the last one of s, oldest first. s may be nil.
func (l *sessionTable) window(s *session) []batchMeta {
	if s == nil || s.window == 0 || s.last.offset < l.trimmedBefore {
		return nil
	}
	return l.windows.at(s.window)[:s.windowLen]
}

// accept records a batch in the session at p and makes that session the most recently used. If p is
// 0, it creates the session.
func (l *sessionTable) accept(p slabRef, id int64, epoch int16, b batchMeta, timeMillis int64) {
	if p == 0 {
		p = l.add(session{id: id, epoch: epoch})
		l.byID.add(&l.all, id, p)
	} else {
		l.unlink(l.all.at(p))
	}
	l.link(p)
	s := l.all.at(p)
	if epoch > s.epoch {
		s.epoch, s.written, s.last = epoch, 0, batchMeta{}
	}
	if s.last.offset < l.trimmedBefore || s.last.count == 0 {
		l.freeWindow(s)
	}
	if s.last.count > 0 {
		l.pushWindow(s, s.last)
	}
	s.last, s.timeMillis = b, timeMillis
	s.written += uint64(b.count)
	if !s.changed {
		s.changed = true
		l.changed = append(l.changed, s)
	}
}

// add stores s in the slab without indexing or linking it.
func (l *sessionTable) add(s session) slabRef {
	p, at := l.all.alloc()
	*at = s
	return p
}

// pushWindow appends b to the window of s, evicting the oldest batch if the window is full.
func (l *sessionTable) pushWindow(s *session, b batchMeta) {
	if s.window == 0 {
		s.window, _ = l.windows.alloc()
	}
	window := l.windows.at(s.window)
	if int(s.windowLen) == len(window) {
		copy(window[:], window[1:])
		s.windowLen--
	}
	window[s.windowLen] = b
	s.windowLen++
}

func (l *sessionTable) freeWindow(s *session) {
	if s.window != 0 {
		l.windows.release(s.window)
		s.window, s.windowLen = 0, 0
	}
}

// link appends a session to the LRU list as the most recently used.
func (l *sessionTable) link(p slabRef) {
	s := l.all.at(p)
	s.older, s.newer = l.newest, 0
	if l.newest != 0 {
		l.all.at(l.newest).newer = p
	} else {
		l.oldest = p
	}
	l.newest = p
}

func (l *sessionTable) unlink(s *session) {
	if s.older != 0 {
		l.all.at(s.older).newer = s.newer
	} else {
		l.oldest = s.newer
	}
	if s.newer != 0 {
		l.all.at(s.newer).older = s.older
	} else {
		l.newest = s.older
	}
}

// leastRecent returns the least recently used session, or nil.
func (l *sessionTable) leastRecent() *session {
	if l.oldest == 0 {
		return nil
	}
	return l.all.at(l.oldest)
}

// dropLeastRecent removes the least recently used session. The index and the slabs never shrink, so
// they are released when the table becomes empty.
func (l *sessionTable) dropLeastRecent() {
	s, p := l.leastRecent(), l.oldest
	l.unlink(s)
	l.freeWindow(s)
	l.byID.remove(&l.all, s.id)
	l.all.release(p)
	if l.oldest == 0 {
		*l = sessionTable{changed: l.changed, trimmedBefore: l.trimmedBefore}
	}
}

// after returns the next more recently used session after s, or nil.
func (l *sessionTable) after(s *session) *session {
	if s.newer == 0 {
		return nil
	}
	return l.all.at(s.newer)
}

// trimWindows trims the sessions whose last batch is before the given offset to that one batch.
func (l *sessionTable) trimWindows(before raftcore.Offset) {
	l.trimmedBefore, l.unswept = before, l.all.used
}

// sweep frees the windows of trimmed sessions in the next n slots. The window method hides those
// that are not freed yet.
func (l *sessionTable) sweep(n int) {
	for ; n > 0 && l.unswept > 0; n-- {
		if s := l.all.at(l.unswept); s.last.offset < l.trimmedBefore {
			l.freeWindow(s)
		}
		l.unswept--
	}
}

// sessionLoader rebuilds a sessionTable from stored sessions, which arrive in producer ID order.
type sessionLoader struct {
	*sessionTable
	order []loadedSession
}

type loadedSession struct {
	offset raftcore.Offset // offset of the session's last batch
	slabRef
}

// add adds a stored session and its window.
func (l *sessionLoader) add(s session, window batchWindow) {
	if s.last.offset < l.trimmedBefore {
		s.windowLen = 0
	}
	if s.windowLen > 0 {
		var at *batchWindow
		s.window, at = l.windows.alloc()
		*at = window
	}
	l.order = append(l.order, loadedSession{s.last.offset, l.sessionTable.add(s)})
}

// finish indexes the loaded sessions, links them in LRU order, and returns the end offset of the
// newest batch. Overlapping batches count as corruption, because the LRU order would then be
// ambiguous.
func (l *sessionLoader) finish() (end raftcore.Offset, err error) {
	if len(l.order) > 0 {
		l.byID.build(&l.all, len(l.order))
	}
	slices.SortFunc(l.order, func(a, b loadedSession) int { return cmp.Compare(a.offset, b.offset) })
	for _, o := range l.order {
		s := l.all.at(o.slabRef)
		if o.offset < end {
			return 0, corrupt("producer %d and another producer are both recorded as having written offset %d", s.id, o.offset)
		}
		end = o.offset + raftcore.Offset(s.last.count)
		l.link(o.slabRef)
	}
	return end, nil
}
