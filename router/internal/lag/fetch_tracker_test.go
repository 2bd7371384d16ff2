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
		t.Error("found a fetcher before any fetch")
	}
	f.recordFetch(program, nil, 5, now)
	f.recordFetch(program, nil, 9, now)
	other := program
	other.Conn = "2"
	// Record a fetch from a second connection with the same client ID and host.
	f.recordFetch(other, nil, 7, now.Add(time.Second))
	f.recordFetch(Fetcher{Member: "another"}, nil, 1, now)
	if l, ok := f.lookup(asked, now); !ok || l.initialFetchOffset != 5 || l.latestFetchOffset != 7 || !l.fetchedAt.Equal(now.Add(time.Second)) {
		t.Errorf("%+v, %v", l, ok)
	}
	f.recordFetch(program, nil, 2, now.Add(2*time.Second)) // the consumer seeks back to offset 2
	if l, _ := f.lookup(asked, now); l.initialFetchOffset != 2 {
		t.Errorf("%+v", l)
	}
	for i := range raftcore.Offset(2 * fetchersMax) {
		f.recordFetch(Fetcher{Member: strings.Repeat("m", int(i)+1)}, nil, i, now.Add(time.Minute))
	}
	if len(f.positions) != fetchersMax {
		t.Errorf("%d are known", len(f.positions))
	}
	if _, ok := f.lookup(Fetcher{Member: "m"}, now.Add(time.Minute+fetcherTTL+1)); ok || f.positions != nil {
		t.Errorf("after a while %d are known", len(f.positions))
	}
}

// Each request in a fetch session counts as a fetch from the session's idle partitions. That stops
// when a partition leaves the session, for example because the consumer pauses it.
func TestFetchTrackerCountsSessionRequests(t *testing.T) {
	var f fetchTracker
	var session SessionActivity
	began, consumer := time.Now(), Fetcher{Client: "program", Host: "here"}
	f.recordFetch(consumer, &session, 5, began)
	later := began.Add(2 * fetcherTTL)
	session.RecordRequest(later)
	if pos, ok := f.lookup(consumer, later); !ok || pos.latestFetchOffset != 5 || !pos.fetchedAt.Equal(later) {
		t.Errorf("in the session: %+v, %v", pos, ok)
	}
	last := later.Add(time.Second)
	session.RecordRequest(last)
	f.leaveSession(&session)
	session.RecordRequest(last.Add(time.Minute))
	if pos, ok := f.lookup(consumer, last.Add(time.Minute)); !ok || !pos.fetchedAt.Equal(last) {
		t.Errorf("after leaving the session: %+v, %v", pos, ok)
	}
}
