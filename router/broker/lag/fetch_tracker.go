package lag

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

// These constants limit how many recent consumers are tracked per replica, and for how long.
const (
	fetchersMax = 16
	fetcherTTL  = 10 * time.Minute // a fetcher is dropped after this long without a fetch
)

// Fetcher identifies a consumer so that its fetches can be matched to a consumer group member. A
// gRPC read carries the member ID. A Kafka Fetch request does not, so it is matched by client ID
// and host, which several consumers may share.
type Fetcher struct {
	Member       string
	Client, Host string
	// Conn is the connection's remote address. It separates the positions of consumers that have
	// the same client ID and host.
	Conn string
	// Throttling belongs to the connection or stream, and is no part of the identity. It may be nil.
	Throttling *Throttling
}

// SessionActivity holds the time of the latest request in a Kafka fetch session. Each request
// counts as a fetch from every partition in the session, even from idle partitions that it does not
// list. All these partitions share one SessionActivity, so that a request need not update each of
// them.
type SessionActivity struct{ lastRequestAt atomic.Pointer[time.Time] }

// RecordRequest records that the session has received a request.
func (s *SessionActivity) RecordRequest(now time.Time) { s.lastRequestAt.Store(&now) }

// fetchTracker holds the positions of the consumers that recently fetched from a replica. The zero
// value is ready to use.
type fetchTracker struct {
	mu        sync.Mutex
	positions []fetchPosition
}

type fetchPosition struct {
	fetcher            Fetcher
	initialFetchOffset raftcore.Offset // offset at which the consumer started
	// latestFetchOffset is the offset that the latest fetch requested. The consumer has received
	// the records before it.
	latestFetchOffset raftcore.Offset
	fetchedAt         time.Time
	session           *SessionActivity // nil unless the partition is in a fetch session
}

// refreshTimeFromSession advances fetchedAt to the time of the latest request in the position's
// fetch session. An incremental Fetch covers all partitions of its session, even those that it does
// not list.
func (p *fetchPosition) refreshTimeFromSession() {
	if p.session == nil {
		return
	}
	if at := p.session.lastRequestAt.Load(); at != nil && at.After(p.fetchedAt) {
		p.fetchedAt = *at
	}
}

// recordFetch records that a consumer has fetched from the given offset, and returns the consumer's
// updated position. session is nil if the fetch is not part of a fetch session.
func (f *fetchTracker) recordFetch(
	fetcher Fetcher, session *SessionActivity, from raftcore.Offset, now time.Time,
) fetchPosition {
	f.mu.Lock()
	defer f.mu.Unlock()

	for i := range f.positions {
		pos := &f.positions[i]
		// Compare fetcher.Conn first for speed, because that field differs most often.
		if pos.fetcher.Conn != fetcher.Conn || pos.fetcher.Member != fetcher.Member ||
			pos.fetcher.Client != fetcher.Client || pos.fetcher.Host != fetcher.Host {
			continue
		}
		if from < pos.latestFetchOffset { // the consumer has seeked backward
			pos.initialFetchOffset = from
		}

		pos.fetcher.Throttling = fetcher.Throttling
		pos.latestFetchOffset = from
		pos.fetchedAt = now
		pos.session = session
		return *pos
	}

	pos := fetchPosition{fetcher, from, from, now, session}
	if len(f.positions) == fetchersMax {
		*f.leastRecentPosition() = pos
		return pos
	}

	f.expireStalePositions(now)
	f.positions = append(f.positions, pos)
	return pos
}

// leastRecentPosition returns the position whose last fetch is the oldest. It must be fast, because
// it runs for nearly every fetch when a replica has more than fetchersMax consumers.
func (f *fetchTracker) leastRecentPosition() *fetchPosition {
	oldest := &f.positions[0]
	for i := range f.positions {
		pos := &f.positions[i]
		pos.refreshTimeFromSession()
		if pos.fetchedAt.Before(oldest.fetchedAt) {
			oldest = pos
		}
	}
	return oldest
}

// leaveSession detaches a fetch session from this replica. Later requests in that session no longer
// count as fetches from the replica.
func (f *fetchTracker) leaveSession(session *SessionActivity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.positions {
		if pos := &f.positions[i]; pos.session == session {
			pos.refreshTimeFromSession()
			pos.session = nil
		}
	}
}

// expireStalePositions drops the positions that have had no fetch for fetcherTTL. A request in a
// position's fetch session counts as a fetch.
func (f *fetchTracker) expireStalePositions(now time.Time) {
	for i := range f.positions {
		f.positions[i].refreshTimeFromSession()
	}

	f.positions = slices.DeleteFunc(f.positions, func(pos fetchPosition) bool {
		return now.Sub(pos.fetchedAt) > fetcherTTL
	})
	if len(f.positions) == 0 {
		f.positions = nil
	}
}

// lookup returns the fetch position of a consumer group member. If the member has several
// connections, the result has their lowest initialFetchOffset and the offset, time and throttling of
// their most recent fetch.
func (f *fetchTracker) lookup(fetcher Fetcher, now time.Time) (found fetchPosition, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.expireStalePositions(now)
	for _, pos := range f.positions {
		if pos.fetcher.Member != fetcher.Member &&
			(pos.fetcher.Member != "" || pos.fetcher.Client != fetcher.Client || pos.fetcher.Host != fetcher.Host) {
			continue
		}
		if !ok {
			found, ok = pos, true
		}

		found.initialFetchOffset = min(found.initialFetchOffset, pos.initialFetchOffset)
		if pos.fetchedAt.After(found.fetchedAt) {
			found.latestFetchOffset = pos.latestFetchOffset
			found.fetchedAt, found.fetcher = pos.fetchedAt, pos.fetcher
		}
	}

	return found, ok
}
