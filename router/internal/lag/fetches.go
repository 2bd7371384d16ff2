package lag

import (
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Of each replica it is known who has lately fetched from it.
const (
	fetchersMax    = 16
	fetcherForgets = 10 * time.Minute // without another Fetch
)

// Fetcher is who gets records, as the coordinator of its group knows it too: by a member's id or, in Kafka's protocol, in which a
// Fetch names no member, by what the program calls itself and where it comes from. Programs of one name on one host can't be told
// apart by that.
type Fetcher struct {
	Member       string
	Client, Host string
	Conn         string // the connection's address: where one program is, is not confused with another one's
}

// fetches are who has lately fetched from a replica, and how far they are. The zero value knows nobody.
type fetches struct {
	mu  sync.Mutex
	all []fetch
}

type fetch struct {
	by    Fetcher
	first raftcore.Offset // where it began
	next  raftcore.Offset // what it has asked for last: it has what is before that
	at    time.Time
}

// note takes note of a Fetch, and returns what is known of who makes it.
func (f *fetches) note(by Fetcher, from raftcore.Offset, now time.Time) fetch {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.IndexFunc(f.all, func(l fetch) bool { return l.by == by }); i >= 0 {
		l := &f.all[i]
		if from < l.next { // it begins anew
			l.first = from
		}
		l.next, l.at = from, now
		return *l
	}
	f.forget(now)
	if len(f.all) == fetchersMax {
		oldest := slices.MinFunc(f.all, func(a, b fetch) int { return a.at.Compare(b.at) })
		f.all = slices.DeleteFunc(f.all, func(l fetch) bool { return l.by == oldest.by })
	}
	l := fetch{by, from, from, now}
	f.all = append(f.all, l)
	return l
}

func (f *fetches) forget(now time.Time) {
	f.all = slices.DeleteFunc(f.all, func(l fetch) bool { return now.Sub(l.at) > fetcherForgets })
	if len(f.all) == 0 {
		f.all = nil
	}
}

// of returns where somebody began to fetch, and when it last did.
func (f *fetches) of(by Fetcher, now time.Time) (found fetch, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forget(now)
	for _, l := range f.all {
		if l.by.Member != by.Member && (l.by.Member != "" || l.by.Client != by.Client || l.by.Host != by.Host) {
			continue
		}
		if !ok {
			found, ok = l, true
		}
		found.first = min(found.first, l.first)
		if l.at.After(found.at) {
			found.next, found.at = l.next, l.at
		}
	}
	return found, ok
}
