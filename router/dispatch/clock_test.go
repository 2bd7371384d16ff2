package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	millisPerYear       = 365 * 24 * 3600 * 1000
	startTimeUnixMillis = 56 * millisPerYear
)

func TestTimeAgreedByMajorityOfClocks(t *testing.T) {
	const now = startTimeUnixMillis
	agreed := actors.Time{Millis: now, Known: true, Agreed: true, Final: true}
	open := actors.Time{Millis: now, Known: true, Agreed: true}
	for _, c := range []struct {
		name   string
		shown  []int64
		voters int
		want   actors.Time
	}{
		{"too few are known", []int64{now}, 3, actors.Time{}},
		{"too few of four", []int64{now, now}, 4, actors.Time{}},
		{"an only voter's", []int64{now}, 1, agreed},
		{"both of two", []int64{now - 10_000, now}, 2, agreed},
		{"two of three", []int64{now, now - 10_000}, 3, open},
		{"one of three is ahead", []int64{now + millisPerYear, now - 9, now}, 3, agreed},
		{"one of three is behind", []int64{now, now + 9, now - millisPerYear}, 3, agreed},
		{"two of five are off", []int64{now + millisPerYear, now, now, now, now - millisPerYear}, 5, agreed},
		{"of two that are apart the later one", []int64{now, now - 10_001}, 3, actors.Time{Millis: now, Known: true}},
		{"two clocks disagree and there is no third",
			[]int64{now - millisPerYear, now}, 2, actors.Time{Millis: now, Known: true, Final: true}},
		{"three of five, one of which is off",
			[]int64{now, now, now + millisPerYear}, 5, actors.Time{Millis: now, Known: true}},
	} {
		if got := medianClockReading(c.shown, c.voters); got != c.want {
			t.Errorf("%s: medianClockReading() = %+v, want %+v", c.name, got, c.want)
		}
	}
}

// clockFixture is node 1 of a four-node cluster, with clocks that the test sets.
type clockFixture struct{ *clusterFixture }

func newClockFixture(t *testing.T) *clockFixture {
	r := &clockFixture{newClusterFixture(t)}
	r.wallMillis = startTimeUnixMillis
	r.tick(electionTimeoutTicksDefault)
	return r
}

// advanceClocks advances both the wall clock and the monotonic clock.
func (r *clockFixture) advanceClocks(ticks int) {
	for range ticks {
		r.wallMillis = r.wallMillis + 100
		r.monotonicMillis = r.monotonicMillis + 100
		r.tick(1)
	}
}

// receivePeerClock delivers heartbeats from node n with the given wall clock time.
func (r *clockFixture) receivePeerClock(n uint64, millis int64) {
	for _, kind := range []raftv1.Control_Kind{raftv1.Control_KIND_STOPPING, raftv1.Control_KIND_ALIVE} {
		r.core.Frame(n, &raftv1.Frame{Controls: []*raftv1.Control{{Kind: kind, TimeMs: millis}}})
	}
	r.runUntilIdle()
}

func (r *clockFixture) majorityAgreedTime(voters ...raftcore.NodeID) actors.Time {
	return majorityClock{r, 1, r.core.cfg.Tables}.majorityAgreedTime(voters)
}

// If the local clock jumps by a year while the peers restart, retention must not drop recent
// records.
func TestClockJumpIgnoredWhilePeersSilent(t *testing.T) {
	r := newClockFixture(t)
	r.receivePeerClock(2, startTimeUnixMillis+70)
	r.receivePeerClock(3, startTimeUnixMillis-70)
	r.advanceClocks(1)
	r.wallMillis += millisPerYear
	if got := r.majorityAgreedTime(1, 2, 3); got.Known {
		t.Errorf("majority time right after a local clock jump = %+v, want unknown", got)
	}
	if got := r.majorityAgreedTime(1); !got.Agreed || got.Millis != r.NowMillis() {
		t.Errorf("majority time with a single voter = %+v, want the local time, agreed", got)
	}

	r.advanceClocks(electionTimeoutTicksDefault)
	for range 3 {
		r.advanceClocks(4 * electionTimeoutTicksDefault) // long enough for the peers to count as dead
		got := r.majorityAgreedTime(1, 2, 3)
		want := startTimeUnixMillis + 70 + r.monotonicMillis
		if !got.Agreed || exceedsClockSkewLimit(got.Millis, want) {
			t.Errorf("majority time after %d ms without peer clocks = %+v, want about %d, agreed",
				r.monotonicMillis, got, want)
		}
	}
}

func TestClockOffsetsRelearnedAfterRestart(t *testing.T) {
	r := newClockFixture(t)
	r.receivePeerClock(2, startTimeUnixMillis)
	r.startCoreAndElectLeaders()
	if got := r.majorityAgreedTime(1, 2, 3); got.Known {
		t.Errorf("without peer heartbeats: got %+v, want unknown time", got)
	}

	r.receivePeerClock(2, 0) // a heartbeat without a time
	if got := r.majorityAgreedTime(1, 2, 3); got.Known {
		t.Errorf("after a heartbeat without a time: got %+v, want unknown time", got)
	}

	// A peer's first clock reading is used without waiting for a tick.
	r.receivePeerClock(2, startTimeUnixMillis+3)
	if got := r.majorityAgreedTime(1, 2, 3); !got.Agreed || got.Final || got.Millis != r.NowMillis() {
		t.Errorf("with one peer clock: got %+v, want the local time, agreed but not final", got)
	}
}

// A node must discard its readings of the peers' clocks after its machine was suspended. During a
// suspend, the wall clock advances but the monotonic clock does not. The readings are stored as
// offsets from the monotonic clock, so they become wrong.
func TestClockOffsetsDiscardedAfterSuspend(t *testing.T) {
	r := newClockFixture(t)
	r.receivePeerClock(2, startTimeUnixMillis)
	r.receivePeerClock(3, startTimeUnixMillis)
	r.advanceClocks(1)
	const weekend = 60 * 3600 * 1000
	r.wallMillis += weekend
	r.tick(1)
	if got := r.majorityAgreedTime(1, 2, 3); got.Known {
		t.Errorf("before any peer clock arrives: got %+v, want unknown time", got)
	}

	r.receivePeerClock(3, startTimeUnixMillis+weekend)
	r.tick(1)
	if got := r.majorityAgreedTime(1, 2, 3); !got.Agreed || got.Millis != r.NowMillis() {
		t.Errorf("majority time after a suspend and a new peer reading = %+v, want %d, agreed", got, r.NowMillis())
	}
}
