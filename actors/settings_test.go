package actors

import (
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// newSettingsFixture returns a leader whose only record has expired under unconfirmed settings.
// questions records its AskSettings calls.
func newSettingsFixture(t *testing.T) (r *fixture, questions *[]uint64) {
	questions = new([]uint64)
	r = newPartitionFixture(t, func(c *ReplicaConfig) {
		c.Retention = partition.Retention{Millis: 1000}
		c.AskSettings = func(q uint64) { *questions = append(*questions, q) }
	})
	r.electAsLeader()
	r.append(encodeTestBatch(1))
	r.tick(3 * testRetentionTicks)
	if len(*questions) > 0 {
		t.Fatal("it asks though nothing is due")
	}
	r.nowMillis = 10_000
	return r, questions
}

func (r *fixture) wantLogStart(what string, start int64) {
	r.t.Helper()
	if got := r.status().LogStart; int64(got) != start {
		r.t.Errorf("%s: log start %d, want %d", what, got, start)
	}
}

func TestSettingsCheckedBeforeTruncation(t *testing.T) {
	r, questions := newSettingsFixture(t)
	r.tick(5 * testRetentionTicks)
	r.wantLogStart("there is no answer", 0)
	if !slices.Equal(*questions, []uint64{1}) {
		t.Errorf("it asked %v: once is enough", *questions)
	}
	r.post(&SetRetention{partition.Retention{Millis: 20_000}}, &SettingsConfirmed{RequestID: 1})
	r.tick(5 * testRetentionTicks)
	r.wantLogStart("they are kept for longer now", 0)
	r.nowMillis = 30_000
	r.tick(2 * testRetentionTicks)
	r.wantLogStart("and that is over", 1)
	if len(*questions) != 1 {
		t.Errorf("it asked %v: once in a term is enough", *questions)
	}
}

func TestSettingsStaleResponseIsIgnored(t *testing.T) {
	r, questions := newSettingsFixture(t)
	r.tick(2 * testRetentionTicks)
	end := &readErrorReply{err: errPending}
	r.post(&RenewSettings{Reply: end}, &SettingsConfirmed{RequestID: 1})
	r.tick(5 * testRetentionTicks)
	r.wantLogStart("after RenewSettings", 0)
	if end.err != nil || !slices.Equal(*questions, []uint64{1, 2}) {
		t.Errorf("%v, it asked %v", end.err, *questions)
	}
	r.post(&SettingsConfirmed{RequestID: 2})
	r.ackUntilIdle(r.run())
	r.wantLogStart("it is answered, and nothing waits for the next look", 1)
}

// RenewSettings waits for a truncation in flight, which may delete records that the new settings
// keep.
func TestSettingsRenewalWaitsForTruncation(t *testing.T) {
	r, _ := newSettingsFixture(t)
	r.tick(2 * testRetentionTicks)
	r.post(&SettingsConfirmed{RequestID: 1})
	out := r.run() // the truncation, not yet acknowledged
	end := &readErrorReply{err: errPending}
	r.post(&RenewSettings{Reply: end})
	out = append(out, r.run()...)
	r.wantLogStart("truncation in progress", 0)
	if !r.actor.retention.truncationInFlight || !errors.Is(end.err, errPending) {
		t.Fatalf("truncating %v, and the answer is %v", r.actor.retention.truncationInFlight, end.err)
	}
	r.ackUntilIdle(out)
	r.tick(1)
	r.wantLogStart("it is through", 1)
	if end.err != nil {
		t.Errorf("the answer is %v", end.err)
	}
}

var errPending = errors.New("there is no answer yet")

func TestSettingsRenewalRequiresLeader(t *testing.T) {
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.dispatcher.run()
	r.replicateFromNode2(5, encodeTestEntry(1, encodeTestBatch(1)))
	end := &readErrorReply{}
	r.post(&RenewSettings{Reply: end})
	r.run()
	var elsewhere *NotLeaderError
	if !errors.As(end.err, &elsewhere) || elsewhere.Leader != 2 {
		t.Errorf("%v", end.err)
	}
}
