package lag

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestPausedTopicHasNoLag(t *testing.T) {
	const input, changelog, other, never = 1, 2, 3, -1
	lagging := func(topic uint64, member string, committed *int64, sinceLastFetch time.Duration) *Measurement {
		return &Measurement{
			key:   groupPartitionKey{group: "g", topic: topic},
			query: &multiraftv1.LagQuestion{Committed: committed},
			Position: &multiraftv1.ConsumerPosition{
				Topic: map[uint64]string{changelog: "changelog__app--state"}[topic], MemberId: member,
				TotalLag: new(int64(5)),
			},
			LeaderResponse: &multiraftv1.LagAnswer{},
			SinceLastFetch: sinceLastFetch,
		}
	}

	offset := new(int64(3))
	working := func() *Measurement { return lagging(input, "m", offset, time.Second) }
	forgotten := lagging(other, "m", nil, never)
	forgotten.wasFetchedEarlier = true

	for _, test := range []struct {
		name           string
		other, subject *Measurement
		want           int64
	}{
		{"paused", working(), lagging(changelog, "m", nil, never), 0},
		{"paused after a restore", working(), lagging(changelog, "m", nil, 2*time.Minute), 0},
		{"never fetched, with any name", working(), lagging(other, "m", nil, never), 0},
		{"stuck on the first record", working(), lagging(other, "m", nil, 2*time.Minute), 5},
		{"stuck for long", working(), forgotten, 5},
		{"has paused all topics", lagging(input, "m", offset, 2*time.Minute), lagging(changelog, "m", nil, never), 5},
		{"fetches without committing", working(), lagging(changelog, "m", nil, time.Second), 5},
		{"has committed before", working(), lagging(changelog, "m", offset, never), 5},
		{"another partition of the input", working(), lagging(input, "m", nil, never), 5},
		{"another member works", working(), lagging(changelog, "n", nil, never), 5},
		{"never started", lagging(input, "m", nil, never), lagging(changelog, "m", nil, never), 5},
		{"stopped fetching", lagging(input, "m", offset, never), lagging(changelog, "m", nil, never), 5},
	} {
		clearLagOfPausedTopics([]*Measurement{test.other, test.subject}, time.Minute)
		got, other := test.subject.Position.GetTotalLag(), test.other.Position.GetTotalLag()
		if got != test.want || other != 5 {
			t.Errorf("%s: lags = %d and %d, want %d and 5", test.name, got, other, test.want)
		}
	}
}
