package fetchsession

import (
	"container/list"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// A request with one of these session epochs is a full (non-incremental) Fetch request. It lists
// all of the consumer's partitions, and closes the session whose ID it carries.
const (
	epochNewSession = 0
	epochNoSession  = -1
)

const (
	// idleTimeBeforeEviction is how long a session must be unused before another session may take
	// its memory. If active sessions could be evicted, their clients would keep evicting each other.
	idleTimeBeforeEviction = 2 * time.Minute
	idleTimeMax            = 10 * time.Minute // a session that is unused for this long is closed
	hostMemoryLimitDivisor = 2                // the sessions of one host may use half of the cache
)

// Owner identifies the client of a session. No other client can use or close the session.
type Owner struct{ Principal, Host string }

// Request holds the session fields of a Fetch request.
type Request struct {
	Owner        Owner
	ID, Epoch    int32
	UsesTopicIDs bool
}

// Cache holds the fetch sessions of a node within a memory limit. It is safe for concurrent use.
type Cache struct {
	bytesMax int

	mu           sync.Mutex
	sessions     map[int32]*Session
	idleSessions list.List // the sessions that no request holds, least recently used first
	usedBytes    int       // memory in use, including closed sessions that a request still holds
	bytesByHost  map[string]int
}

// NewCache returns an empty cache whose sessions use at most bytesMax bytes.
func NewCache(bytesMax int) *Cache {
	return &Cache{bytesMax: bytesMax, sessions: map[int32]*Session{}, bytesByHost: map[string]int{}}
}

// Acquire returns the session for a request, after calling update to apply the request's partitions
// to it. Unless Acquire fails, the caller must pass the session to Release.
//
// A full (non-incremental) request gets a temporary, uncached session if it does not ask for a
// session, or if the cache has no space. If an existing session grows beyond the free space,
// Acquire closes it and returns ErrNotFound.
func (c *Cache) Acquire(r Request, now time.Time, update func(*Session)) (*Session, error) {
	if r.Epoch == epochNewSession || r.Epoch == epochNoSession {
		s := newSession(r)
		update(s)
		c.replaceSession(r, s, now)
		return s, nil
	}

	s, err := c.resumeSession(r)
	if err != nil {
		return nil, err
	}

	s.incremental = true
	s.activity.RecordRequest(now)
	update(s)
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case !c.reserveMemory(s, now):
		c.close(s)
		return nil, ErrNotFound
	case s.Len() == 0:
		c.close(s)
		s.id = 0
	}

	return s, nil
}

// replaceSession handles a full (non-incremental) Fetch request. It closes the old session whose ID
// is in the request. It then adds the new session s to the cache, if the request asks for a session
// and there is space.
func (c *Cache) replaceSession(r Request, s *Session, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch old := c.sessions[r.ID]; {
	case old == nil || old.owner != r.Owner:
	case old.idleListElement != nil:
		c.close(old)
	default: // A request still holds the old session, so Release closes it later.
		delete(c.sessions, old.id)
	}

	if r.Epoch == epochNoSession || !c.reserveMemory(s, now) {
		return
	}

	for s.id == 0 || c.sessions[s.id] != nil {
		s.id = rand.Int32()
	}

	c.sessions[s.id] = s
	s.nextEpoch = 1
}

// resumeSession validates an incremental Fetch request, and reserves the existing session for that
// request.
func (c *Cache) resumeSession(r Request) (*Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.sessions[r.ID]
	switch {
	case s == nil || s.owner != r.Owner:
		return nil, ErrNotFound
	case s.nextEpoch != r.Epoch || s.idleListElement == nil:
		return nil, ErrInvalidEpoch
	case s.usesTopicIDs != r.UsesTopicIDs:
		return nil, ErrTopicIDMismatch
	}

	c.idleSessions.Remove(s.idleListElement)
	s.idleListElement = nil
	s.nextEpoch = s.nextEpoch%math.MaxInt32 + 1
	return s, nil
}

// Release ends a request's use of a session. It also closes the sessions that have expired.
func (c *Cache) Release(s *Session, now time.Time) {
	if s.id == 0 {
		s.stopWatches()
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.sessions[s.id] == s {
		s.idleListElement = c.idleSessions.PushBack(s)
		s.releasedAt = now
	} else if s.id != 0 {
		c.close(s)
	}

	for c.evictOldestIdleSession(idleTimeMax, now) {
	}
}

// reserveMemory reserves cache memory for the bytes by which session s has grown, and reports
// whether it succeeded. It evicts idle sessions if necessary. The caller must hold c.mu.
func (c *Cache) reserveMemory(s *Session, now time.Time) bool {
	growth := max(0, s.estimatedBytes-s.reservedBytes)
	host := s.owner.Host
	for c.usedBytes+growth > c.bytesMax || c.bytesByHost[host]+growth > c.bytesMax/hostMemoryLimitDivisor {
		if !c.evictOldestIdleSession(idleTimeBeforeEviction, now) {
			return false
		}
	}

	c.addReservedBytes(s, growth)
	return true
}

func (c *Cache) addReservedBytes(s *Session, bytes int) {
	s.reservedBytes += bytes
	c.usedBytes += bytes
	c.bytesByHost[s.owner.Host] += bytes
	if c.bytesByHost[s.owner.Host] == 0 {
		delete(c.bytesByHost, s.owner.Host)
	}
}

// evictOldestIdleSession closes the least recently used session if it has been unused for at least
// d, and reports whether it did. The caller must hold c.mu.
func (c *Cache) evictOldestIdleSession(d time.Duration, now time.Time) bool {
	oldest := c.idleSessions.Front()
	if oldest == nil || now.Sub(oldest.Value.(*Session).releasedAt) < d {
		return false
	}
	c.close(oldest.Value.(*Session))
	return true
}

// close removes a session and frees its memory. The caller must hold c.mu, and no other request may
// hold the session.
func (c *Cache) close(s *Session) {
	if c.sessions[s.id] == s {
		delete(c.sessions, s.id)
	}
	if s.idleListElement != nil {
		c.idleSessions.Remove(s.idleListElement)
	}
	c.addReservedBytes(s, -s.reservedBytes)
	s.stopWatches()
}
