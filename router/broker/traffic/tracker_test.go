package traffic_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
)

var oneBatch = traffic.Counts{BytesIn: 100, RecordsIn: 2}

// newReplica creates a topic, and returns a replica of its partition.
func newReplica(f *brokertest.Fixture, name string) *dispatch.ReplicaHandle {
	id := f.CreateTopic(name)
	topic, _ := f.Meta().Topic(id)
	return &dispatch.ReplicaHandle{Group: raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())}
}

func sumRecords(totals map[string]traffic.Counts) (sum uint64) {
	for _, c := range totals { // order does not matter in a sum
		sum += c.RecordsIn
	}
	return sum
}

func TestConcurrentCountsAddUp(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		const writers, batches = 8, 2000
		replicas := []*dispatch.ReplicaHandle{newReplica(f, "a"), newReplica(f, "b")}

		var wg sync.WaitGroup
		for i := range writers {
			client := traffic.ClientOf(f.As(fmt.Sprint("user-", i%2)))
			wg.Go(func() {
				for n := range batches {
					f.Traffic.Count(replicas[n%2], client, oneBatch)
					if n%100 == i {
						f.Traffic.EndWindow()
					}
				}
			})
		}
		wg.Wait()

		want := traffic.Counts{BytesIn: writers * batches * 50, RecordsIn: writers * batches}
		byTopic, byUser := f.Traffic.Totals()
		if byTopic["a"] != want || byTopic["b"] != want || byUser["user-0"] != want || byUser["user-1"] != want {
			t.Errorf("Totals() = %v, %v, want %v for each topic and user", byTopic, byUser, want)
		}
	})
}

func TestTotalsBeyondLimitsAreSummed(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		const users = traffic.UsersMax + 10
		h, ofDeletedTopic := newReplica(f, "a"), &dispatch.ReplicaHandle{Group: 1 << 40}
		for i := range users {
			f.Traffic.Count(h, traffic.ClientOf(f.As(fmt.Sprint("user-", i))), oneBatch)
		}
		f.Traffic.EndWindow()
		f.Traffic.Count(ofDeletedTopic, traffic.ClientOf(f.As("late")), oneBatch)

		byTopic, byUser := f.Traffic.Totals()
		if len(byUser) != traffic.UsersMax+1 || byUser[traffic.Other].RecordsIn != 22 ||
			byTopic[traffic.Other] != oneBatch || sumRecords(byUser) != 2*users+2 || sumRecords(byTopic) != 2*users+2 {
			t.Errorf("Totals() = %v and %d users, with %v for the others, want %d users and complete sums",
				byTopic, len(byUser), byUser[traffic.Other], traffic.UsersMax+1)
		}
	})
}

func TestRatesCoverTwoWindows(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		h := newReplica(f, "a")
		f.Traffic.Count(h, traffic.ClientOf(f.As("ada")), oneBatch)
		for _, want := range []float64{20, 10, 0} {
			synctest.Sleep(traffic.WindowTime)
			if got := f.Traffic.Rates()[h.Group].GetBytesIn(); got != want {
				t.Errorf("Rates() = %v bytes per second, want %v", got, want)
			}
			f.Traffic.EndWindow()
		}
	})
}

func TestUsesAreSavedAtIntervals(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		h := newReplica(f, "a")
		use := func() { f.Traffic.Count(h, traffic.ClientOf(f.As("ada")), oneBatch) }
		wantSaved := func(when string, isFinal bool, result error, want int) {
			t.Helper()
			saved := 0
			f.Traffic.EndWindow()
			err := f.Traffic.SaveUses(isFinal, func(uses []*multiraftv1.TopicClient) error {
				saved += len(uses)
				return result
			})
			if saved != want || !errors.Is(err, result) {
				t.Errorf("SaveUses() %s = %v for %d uses, want %v for %d", when, err, saved, result, want)
			}
		}

		use()
		wantSaved("without a quorum", false, errors.New("no leader"), 1)
		wantSaved("after a failure", false, nil, 1)

		synctest.Sleep(time.Minute)
		use()
		wantSaved("a minute later", false, nil, 0)
		synctest.Sleep(9 * time.Minute)
		wantSaved("ten minutes later", false, nil, 1)

		use()
		wantSaved("at a shutdown", true, nil, 1)
		synctest.Sleep(time.Hour)
		wantSaved("of an idle topic", true, nil, 0)
		if uses := f.Traffic.Uses(0); len(uses) > 0 {
			t.Errorf("Uses() of an idle topic = %v, want none in memory", uses)
		}
	})
}

func BenchmarkCount(b *testing.B) {
	tracker, h := traffic.NewTracker(nil), new(dispatch.ReplicaHandle)
	ctx := access.ContextWithCaller(b.Context(), access.Caller{User: "ada", ClientID: "app"})
	for b.Loop() {
		tracker.Count(h, traffic.ClientOf(ctx), oneBatch)
	}
}
