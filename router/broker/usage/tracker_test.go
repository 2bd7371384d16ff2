package usage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func withTracker(t *testing.T, test func(*Tracker)) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		view, err := store.NewMem().View()
		testkit.Must(t, err)
		machine, err := metadata.Open(view, []byte("m"))
		testkit.Must(t, errors.Join(err, view.Close()))
		test(NewTracker(access.NewQuotas(machine.State, time.Now, new(access.QuotaCounters))))
	})
}

func as(user, clientID string) context.Context {
	return access.ContextWithCaller(context.Background(),
		access.Caller{User: user, ClientID: clientID, Host: "192.0.2.1", Library: "kgo 1.0"})
}

func rankingBy(t *testing.T, measure string) Ranking {
	r, err := ParseRanking(&multiraftv1.ListClientsRequest{Sort: measure})
	testkit.Must(t, err)
	return r
}

func TestReportRanksByEachMeasure(t *testing.T) {
	withTracker(t, func(tracker *Tracker) {
		tracker.Record(as("time", "c"), Sample{Time: time.Second})
		tracker.Record(as("requests", "c"), Sample{Request: "Fetch"})
		tracker.Record(as("bytes", "c"), Sample{BytesOut: 1})
		tracker.Record(as("errors", "c"), Sample{Errors: 1})
		tracker.Record(as("throttle", "c"), Sample{throttle: time.Second})
		defer tracker.Open(as("connections", "c")).Close()

		for measure := range measures {
			got := tracker.Report(rankingBy(t, measure))
			if got.GetUsers()[0].GetUser() != measure || got.GetClients()[0].GetUser() != measure {
				t.Errorf("Report(%s) = %v, want user %s first", measure, got, measure)
			}
		}
	})
}

func TestReportGivesRecentRates(t *testing.T) {
	withTracker(t, func(tracker *Tracker) {
		for range 1700 {
			tracker.Record(as("ada", "a"), Sample{Request: "Produce", BytesIn: 10, Time: time.Millisecond})
			tracker.Record(as("ada", "b"), Sample{Request: "Fetch"})
			tracker.Record(as("ada", "b"), Sample{Request: "Fetch"})
			testkit.AdvanceClock(t, 10*time.Millisecond)
		}

		r := rankingBy(t, "")
		u := r.Merge([]*multiraftv1.ListClientsResponse{tracker.Report(r), tracker.Report(r)}).GetUsers()[0]
		got := fmt.Sprintf("%.0f%% %.0f %.0f %s %v %v", u.GetRequestPercentage(), u.GetRequestRate(),
			u.GetBytesInRate(),
			u.GetTopRequest(), u.GetHosts(), u.GetLibraries())
		if want := "20% 600 2000 Fetch [192.0.2.1] [kgo 1.0]"; got != want {
			t.Errorf("the sum of two nodes is %q, want %q", got, want)
		}

		testkit.AdvanceClock(t, 2*windowTime)
		if got := tracker.Report(r); len(got.GetUsers()) != 0 {
			t.Errorf("after 10 idle seconds, Report() = %v, want no users", got)
		}
	})
}

func TestTrackerBoundsMillionClientIDs(t *testing.T) {
	withTracker(t, func(tracker *Tracker) {
		for i := range 1_000_000 {
			user := "random"
			if i%2 == 0 {
				user = fmt.Sprint("user", i)
			}
			tracker.Record(as(user, fmt.Sprint(i)), Sample{Request: "Metadata", Time: time.Microsecond})

			// This client's first request in each window comes after all entries are taken.
			if i%50_000 == 25_000 || i == 0 {
				tracker.Record(as("ada", "heavy"), Sample{Time: time.Second})
			}
			if i%50_000 == 49_999 {
				testkit.AdvanceClock(t, time.Second)
			}
		}

		if n := len(tracker.current.clients) + len(tracker.previous.clients); n > 2*(2*clientsMax+1) {
			t.Errorf("the tracker has %d entries, want at most %d", n, 2*(2*clientsMax+1))
		}

		r := tracker.Report(rankingBy(t, "time"))
		if got := r.GetClients()[0]; got.GetClientId() != "heavy" {
			t.Errorf("the first client is %v, want heavy", got)
		}
		if got := r.GetUsers()[1]; got.GetUser() != "random" || math.Round(got.GetRequestRate()) != 25_000 {
			t.Errorf("the second user is %v, want random with all its 25000 requests per second", got)
		}
	})
}
