package lag

import (
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

// These limit the recent fetchers that are tracked for each replica.
const (
	fetchersMax = 16
	fetcherTTL  = 10 * time.Minute // a fetcher is dropped after this long without a fetch
)

// Fetcher identifies a consumer in a way that can be matched to a group member: by member ID or,
// because a Kafka Fetch request has none, by client ID and host. Kafka consumers with the same
// client ID on the same host are indistinguishable.
type Fetcher struct {
	Member       string
	Client, Host string
	// Remote address of the connection; keeps the positions of such consumers apart.
	Conn string
}

// fetchTracker holds the positions of the consumers that recently fetched from a replica. The zero
// value is ready to use.
type fetchTracker struct {
	mu        sync.Mutex
	positions []fetchPosition
}

type fetchPosition struct {
	fetcher   Fetcher
	first     raftcore.Offset // offset at which the consumer started
	next      raftcore.Offset // offset of its latest fetch; it has received the records before this
	fetchedAt time.Time
}

// record records a fetch at offset from and returns the fetcher's updated position.
func (f *fetchTracker) record(by Fetcher, from raftcore.Offset, now time.Time) fetchPosition {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.IndexFunc(f.positions, func(pos fetchPosition) bool { return pos.fetcher == by }); i >= 0 {
		pos := &f.positions[i]
		if from < pos.next { // the consumer has seeked backward
			pos.first = from
		}
		pos.next, pos.fetchedAt = from, now
		return *pos
	}
	f.expire(now)
	if len(f.positions) == fetchersMax {
		oldest := slices.MinFunc(f.positions, func(a, b fetchPosition) int { return a.fetchedAt.Compare(b.fetchedAt) })
		f.positions = slices.DeleteFunc(f.positions, func(pos fetchPosition) bool { return pos.fetcher == oldest.fetcher })
	}
	pos := fetchPosition{by, from, from, now}
	f.positions = append(f.positions, pos)
	return pos
}

func (f *fetchTracker) expire(now time.Time) {
	f.positions = slices.DeleteFunc(f.positions, func(pos fetchPosition) bool { return now.Sub(pos.fetchedAt) > fetcherTTL })
	if len(f.positions) == 0 {
		f.positions = nil
	}
}

// lookup returns a member's lowest start offset and latest fetch, combined over all its
// connections.
func (f *fetchTracker) lookup(by Fetcher, now time.Time) (found fetchPosition, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(now)
	for _, pos := range f.positions {
		if pos.fetcher.Member != by.Member && (pos.fetcher.Member != "" || pos.fetcher.Client != by.Client || pos.fetcher.Host != by.Host) {
			continue
		}
		if !ok {
			found, ok = pos, true
		}
		found.first = min(found.first, pos.first)
		if pos.fetchedAt.After(found.fetchedAt) {
			found.next, found.fetchedAt = pos.next, pos.fetchedAt
		}
	}
	return found, ok
}
