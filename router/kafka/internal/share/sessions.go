package share

import (
	"context"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker"
)

// A session counts as sessionBytes, plus sessionPartitionBytes per partition, plus the length of
// its group ID and member ID.
const (
	sessionBytes          = 1024
	sessionPartitionBytes = 128
)

// The session epochs with which a request opens or closes its session.
const (
	openEpoch  = 0
	closeEpoch = -1
)

// Locks is the part of broker.Queues that manages the owners of record locks. Its methods must not
// block.
type Locks interface {
	NewOwner() share.Owner
	EndLocks(group string, owner share.Owner, partitions []broker.SharePartition, ending share.Ending)
}

// Sessions holds the share sessions of a node. It is safe for concurrent use.
//
// A session lists the partitions that a consumer fetches from this node, and owns the locks on the
// records that the consumer has received. Any connection of the same principal can use a session,
// but the session ends with the connection that opened it. A session is never evicted, because its
// records would be delivered twice.
type Sessions struct {
	locks Locks

	mu     sync.Mutex
	byKey  map[sessionKey]*session
	byConn map[Conn]map[*session]struct{}
	budget memoryBudget
}

type sessionKey struct{ principal, group, member string }

// partitionKey identifies a partition as a request does. The partition may not exist.
type partitionKey struct {
	topicUUID [16]byte
	number    int32
}

type session struct {
	sessionKey
	conn   Conn
	host   string
	owner  share.Owner
	ctx    context.Context // canceled when the session ends
	cancel context.CancelFunc

	guard    prefetchGuard
	buffered bufferedRecords

	// Sessions.mu guards the fields below.
	expectedEpoch int32
	bytes         int
	partitions    map[partitionKey]sessionPartition
}

type sessionPartition struct {
	// lockedTopicID is 0 until the session acquires a record. From then on, the entry stays even if
	// the consumer removes the partition, so that the end of the session releases the locks.
	lockedTopicID uint64
	isFetched     bool
}

// NewSessions returns an empty table that uses at most about bytesMax of memory.
func NewSessions(locks Locks, bytesMax int) *Sessions {
	return &Sessions{
		locks:  locks,
		byKey:  map[sessionKey]*session{},
		byConn: map[Conn]map[*session]struct{}{},
		budget: newMemoryBudget(bytesMax),
	}
}

// CloseConn ends the sessions that a connection has opened, and releases their records.
func (t *Sessions) CloseConn(conn Conn, ending share.Ending) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for s := range t.byConn[conn] { // order does not matter
		t.end(s, ending)
	}
}

// open starts a session, which replaces any session with the same key. The caller must call update
// next, which enforces the memory limit.
func (t *Sessions) open(key sessionKey, conn Conn, host string) *session {
	t.mu.Lock()
	defer t.mu.Unlock()

	if old, ok := t.byKey[key]; ok {
		ending := share.Withdrawn
		if old.conn != conn {
			ending = share.Broken
		}
		t.end(old, ending)
	}

	s := &session{
		sessionKey:    key,
		conn:          conn,
		host:          host,
		owner:         t.locks.NewOwner(),
		expectedEpoch: nextEpoch(openEpoch),
		partitions:    map[partitionKey]sessionPartition{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())

	if t.byConn[conn] == nil {
		t.byConn[conn] = map[*session]struct{}{}
	}
	t.byConn[conn][s] = struct{}{}
	t.byKey[key] = s
	return s
}

// resume returns an open session, and advances its epoch.
func (t *Sessions) resume(key sessionKey, epoch int32) (*session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	s, ok := t.byKey[key]
	switch {
	case epoch == openEpoch:
		return nil, errSessionEpoch
	case !ok:
		return nil, errUnknownSession
	case epoch != s.expectedEpoch && epoch != closeEpoch:
		return nil, errSessionEpoch
	}

	s.expectedEpoch = nextEpoch(s.expectedEpoch)
	return s, nil
}

// update changes the partitions of a session. It ends a session that exceeds the memory limit.
func (t *Sessions) update(s *session, added, removed []partitionKey) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if s.ctx.Err() != nil {
		return errUnknownSession
	}

	for _, key := range added {
		s.partitions[key] = sessionPartition{lockedTopicID: s.partitions[key].lockedTopicID, isFetched: true}
	}

	// A map does not shrink, so the session counts with its largest size.
	growth := max(0, sessionBytes+len(s.group)+len(s.member)+len(s.partitions)*sessionPartitionBytes-s.bytes)
	if !t.budget.hasSpace(s.host, growth) {
		t.end(s, share.Withdrawn)
		return errSessionsFull
	}
	t.budget.add(s.host, growth)
	s.bytes += growth

	for _, key := range removed {
		if id := s.partitions[key].lockedTopicID; id != 0 {
			s.partitions[key] = sessionPartition{lockedTopicID: id}
		} else {
			delete(s.partitions, key)
		}
	}
	return nil
}

// fetchedPartitions returns the partitions from which the consumer wants records.
func (t *Sessions) fetchedPartitions(s *session) (keys []partitionKey) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for key, p := range s.partitions { // order does not matter
		if p.isFetched {
			keys = append(keys, key)
		}
	}
	return keys
}

// keepLocks records that a fetch has acquired records in a partition. If the session has ended
// during the fetch, it releases the records and returns false.
func (t *Sessions) keepLocks(s *session, key partitionKey, p broker.SharePartition) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if s.ctx.Err() != nil {
		t.locks.EndLocks(s.group, s.owner, []broker.SharePartition{p}, share.Withdrawn)
		return false
	}

	s.partitions[key] = sessionPartition{lockedTopicID: p.TopicID, isFetched: s.partitions[key].isFetched}
	return true
}

// close ends a session at the consumer's request.
func (t *Sessions) close(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if s.ctx.Err() == nil {
		t.end(s, share.Closed)
	}
}

func (t *Sessions) end(s *session, ending share.Ending) {
	var locked []broker.SharePartition
	for key, p := range s.partitions { // order does not matter
		if p.lockedTopicID != 0 {
			locked = append(locked, broker.SharePartition{TopicID: p.lockedTopicID, Number: key.number})
		}
	}

	s.cancel()
	s.partitions = nil
	t.locks.EndLocks(s.group, s.owner, locked, ending)

	t.budget.add(s.host, -s.bytes)
	delete(t.byKey, s.sessionKey)
	delete(t.byConn[s.conn], s)
	if len(t.byConn[s.conn]) == 0 {
		delete(t.byConn, s.conn)
	}
}
