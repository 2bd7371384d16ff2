package lag

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestFetchTrackerRecordsAndExpires(t *testing.T) {
	var f fetchTracker
	now := time.Now()
	program := Fetcher{Client: "program", Host: "here", Conn: "1"}
	asked := Fetcher{Member: "program-1", Client: "program", Host: "here"}
	if _, ok := f.lookup(asked, now); ok {
		t.Error("lookup() before any fetch found a position, want none")
	}

	f.recordFetch(program, nil, 5, now)
	f.recordFetch(program, nil, 9, now)
	other := program
	other.Conn = "2"

	// Record a fetch from a second connection with the same client ID and host.
	f.recordFetch(other, nil, 7, now.Add(time.Second))
	f.recordFetch(Fetcher{Member: "another"}, nil, 1, now)
	if l, ok := f.lookup(asked, now); !ok || l.initialFetchOffset != 5 || l.latestFetchOffset != 7 ||
		!l.fetchedAt.Equal(now.Add(time.Second)) {
		t.Errorf("lookup() after fetches at offsets 5, 9 and 7 = %+v, %v, want initial offset 5, "+
			"latest 7 and the last fetch's time", l, ok)
	}

	f.recordFetch(program, nil, 2, now.Add(2*time.Second)) // the consumer seeks back to offset 2
	if l, _ := f.lookup(asked, now); l.initialFetchOffset != 2 {
		t.Errorf("lookup() after seeking back to offset 2 = %+v, want initial offset 2", l)
	}

	for i := range raftcore.Offset(2 * fetchersMax) {
		f.recordFetch(Fetcher{Member: strings.Repeat("m", int(i)+1)}, nil, i, now.Add(time.Minute))
	}

	if len(f.positions) != fetchersMax {
		t.Errorf("tracked fetchers after exceeding the limit = %d, want %d", len(f.positions), fetchersMax)
	}
	if _, ok := f.lookup(Fetcher{Member: "m"}, now.Add(time.Minute+fetcherTTL+1)); ok || f.positions != nil {
		t.Errorf("lookup() after the TTL = %v with %d fetchers tracked, want false and none", ok, len(f.positions))
	}
}

// Each request in a fetch session counts as a fetch from the session's idle partitions. That stops
// when a partition leaves the session, for example because the consumer pauses it.
func TestFetchTrackerCountsSessionRequests(t *testing.T) {
	var f fetchTracker
	var session SessionActivity
	began := time.Now()
	consumer := Fetcher{Client: "program", Host: "here"}
	f.recordFetch(consumer, &session, 5, began)

	later := began.Add(2 * fetcherTTL)
	session.RecordRequest(later)
	if pos, ok := f.lookup(consumer, later); !ok || pos.latestFetchOffset != 5 || !pos.fetchedAt.Equal(later) {
		t.Errorf("lookup() in a fetch session = %+v, %v, want offset 5 fetched at %v", pos, ok, later)
	}

	last := later.Add(time.Second)
	session.RecordRequest(last)
	f.leaveSession(&session)
	session.RecordRequest(last.Add(time.Minute))
	if pos, ok := f.lookup(consumer, last.Add(time.Minute)); !ok || !pos.fetchedAt.Equal(last) {
		t.Errorf("lookup() after leaving the fetch session = %+v, %v, want a last fetch at %v", pos, ok, last)
	}
}
