package partition

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// sessions is all of them, and a list by how recently they were used, which is by the offset of their
// latest batch.
type sessions struct {
	byID           index
	all            slab[session]
	earlier        slab[earlier]
	oldest, newest place
	changed        []*session // since they were last stored
	// Sessions whose latest batch is before short remember that one only. Their windows are taken back little by little:
	// those of all up to unswept are still to be looked at.
	short   raftcore.Offset
	unswept place
}

func (l *sessions) len() int { return l.byID.used }

// find returns a producer's session and where it is; nil and 0 if there is none.
func (l *sessions) find(id int64) (*session, place) {
	if p := l.byID.find(&l.all, id); p != 0 {
		return l.all.at(p), p
	}
	return nil, 0
}

// window returns what s remembers before its latest batch, oldest first; s may be nil.
func (l *sessions) window(s *session) []batch {
	if s == nil || s.earlier == 0 || s.last.offset < l.short {
		return nil
	}
	return l.earlier.at(s.earlier)[:s.length]
}

// accept gives a batch to the session at p, which is the newest then; a new one where there was none for the producer.
func (l *sessions) accept(p place, id int64, epoch int16, b batch, timeMillis int64) {
	if p == 0 {
		p = l.add(session{id: id, epoch: epoch})
		l.byID.add(&l.all, id, p)
	} else {
		l.unlink(l.all.at(p))
	}
	l.link(p)
	s := l.all.at(p)
	if epoch > s.epoch {
		s.epoch, s.written, s.last = epoch, 0, batch{}
	}
	if s.last.offset < l.short || s.last.count == 0 {
		l.forgetWindow(s)
	}
	if s.last.count > 0 {
		l.keep(s, s.last)
	}
	s.last, s.timeMillis = b, timeMillis
	s.written += uint64(b.count)
	if !s.changed {
		s.changed = true
		l.changed = append(l.changed, s)
	}
}

// add makes a session that is in no list and no index yet.
func (l *sessions) add(s session) place {
	p, at := l.all.take()
	*at = s
	return p
}

// keep adds a batch to the window of s.
func (l *sessions) keep(s *session, b batch) {
	if s.earlier == 0 {
		s.earlier, _ = l.earlier.take()
	}
	window := l.earlier.at(s.earlier)
	if int(s.length) == len(window) {
		copy(window[:], window[1:])
		s.length--
	}
	window[s.length] = b
	s.length++
}

func (l *sessions) forgetWindow(s *session) {
	if s.earlier != 0 {
		l.earlier.give(s.earlier)
		s.earlier, s.length = 0, 0
	}
}

// link makes a session the newest.
func (l *sessions) link(p place) {
	s := l.all.at(p)
	s.older, s.newer = l.newest, 0
	if l.newest != 0 {
		l.all.at(l.newest).newer = p
	} else {
		l.oldest = p
	}
	l.newest = p
}

func (l *sessions) unlink(s *session) {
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

// first returns the least recently used session, or nil.
func (l *sessions) first() *session {
	if l.oldest == 0 {
		return nil
	}
	return l.all.at(l.oldest)
}

// dropFirst removes the least recently used session. With the last one all memory goes: neither index nor slabs shrink.
func (l *sessions) dropFirst() {
	s, p := l.first(), l.oldest
	l.unlink(s)
	l.forgetWindow(s)
	l.byID.remove(&l.all, s.id)
	l.all.give(p)
	if l.oldest == 0 {
		*l = sessions{changed: l.changed, short: l.short}
	}
}

// after returns the session that was used next after s, or nil.
func (l *sessions) after(s *session) *session {
	if s.newer == 0 {
		return nil
	}
	return l.all.at(s.newer)
}

// shorten leaves the sessions whose latest batch is before an offset that one only.
func (l *sessions) shorten(before raftcore.Offset) { l.short, l.unswept = before, l.all.used }

// sweep takes back the windows of short sessions among the next n. Until their turn comes, window hides them.
func (l *sessions) sweep(n int) {
	for ; n > 0 && l.unswept > 0; n-- {
		if s := l.all.at(l.unswept); s.last.offset < l.short {
			l.forgetWindow(s)
		}
		l.unswept--
	}
}

// loading takes in the sessions that are stored, which come in the order of their ids.
type loading struct {
	*sessions
	order []loaded
}

type loaded struct {
	offset raftcore.Offset // of the latest batch
	place
}

// add takes a session with what it remembers before its latest batch.
func (l *loading) add(s session, window earlier) {
	if s.last.offset < l.short {
		s.length = 0
	}
	if s.length > 0 {
		var at *earlier
		s.earlier, at = l.earlier.take()
		*at = window
	}
	l.order = append(l.order, loaded{s.last.offset, l.sessions.add(s)})
}

// inOrder links them by how recently they were used. No two may have written the same offset: their order would change
// with the next batch, or with the next restart.
func (l *loading) inOrder() (end raftcore.Offset, err error) {
	if len(l.order) > 0 {
		l.byID.build(&l.all, len(l.order))
	}
	slices.SortFunc(l.order, func(a, b loaded) int { return cmp.Compare(a.offset, b.offset) })
	for _, o := range l.order {
		s := l.all.at(o.place)
		if o.offset < end {
			return 0, corrupt("producer %d and another producer are both recorded as having written offset %d", s.id, o.offset)
		}
		end = o.offset + raftcore.Offset(s.last.count)
		l.link(o.place)
	}
	return end, nil
}
