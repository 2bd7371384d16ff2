package actors

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// newVoterTimeFixture returns a partition leader with a retention of one second, whose voters
// report *now as the time.
func newVoterTimeFixture(t *testing.T, now *Time) *fixture {
	r := newPartitionFixture(t, func(c *ReplicaConfig) {
		c.Retention = partition.Retention{Millis: 1000}
		c.Time = func(voters []raftcore.NodeID) Time {
			if len(voters) != 3 {
				t.Errorf("Time() was called with voters %v, want 3 voters", voters)
			}
			return *now
		}
	})

	r.electAsLeader()
	return r
}

// proposeTestBatch proposes a batch and returns its result, which may still be pending.
func (r *fixture) proposeTestBatch() *proposalResult {
	res := &proposalResult{t: r.t}
	r.queueForReplica(&Propose{Payload: encodeTestBatch(1), Reply: res})
	r.ackUntilIdle(r.runUntilIdle())
	return res
}

func TestAppendWaitsForVoterClocks(t *testing.T) {
	for _, c := range []struct {
		name                   string
		initialTime, laterTime Time
		ticks                  int // ticks until the voters report laterTime
		waits                  bool
		err                    error
	}{
		{"peer clock arrives late", Time{}, Time{Millis: 5, Known: true, Agreed: true}, 3, true, nil},
		{"no peer clock arrives", Time{}, Time{}, 10, true, ErrVoterClocksUnknown},
		{"a third clock resolves a disagreement",
			Time{Millis: 9, Known: true}, Time{Millis: 5, Known: true, Agreed: true}, 3, true, nil},
		{"two are apart, and there is no third",
			Time{Millis: 9, Known: true}, Time{Millis: 9, Known: true}, 10, true, nil},
		{"all are apart", Time{Millis: 9, Known: true, Final: true}, Time{}, 0, false, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := c.initialTime
			r := newVoterTimeFixture(t, &now)
			res := r.proposeTestBatch()
			if res.completed == c.waits {
				t.Fatalf("append before any tick = %+v, want completed = %t", res, !c.waits)
			}

			r.tickWithFollowerAcks(c.ticks - 1)
			if res.completed == c.waits {
				t.Fatalf("append after %d ticks = %+v, want completed = %t", c.ticks-1, res, !c.waits)
			}

			now = c.laterTime
			r.tickWithFollowerAcks(min(c.ticks, 1))
			if !res.completed || !errors.Is(res.Err, c.err) {
				t.Fatalf("append after %d ticks = %+v, want it completed with error %v", c.ticks, res, c.err)
			}
			if again := r.proposeTestBatch(); c.waits && (!again.completed || !errors.Is(again.Err, c.err)) {
				t.Errorf("second append = %+v, want it completed immediately with error %v", again, c.err)
			}
		})
	}
}

func TestRetentionByAgeNeedsClockAgreement(t *testing.T) {
	now := Time{Millis: 1, Known: true, Agreed: true, Final: true}
	r := newVoterTimeFixture(t, &now)
	r.commitPayload(encodeTestBatch(1))
	for _, now = range []Time{{}, {Millis: 1 << 40, Known: true}, {Millis: 1 << 40, Known: true, Final: true}} {
		r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
		if r.status().LogStart != 0 {
			t.Errorf("log start = %d without clock agreement (%+v), want 0", r.status().LogStart, now)
		}
	}

	now.Agreed = true
	r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
	if r.status().LogStart != 1 {
		t.Errorf("log start = %d after the clocks agree, want 1", r.status().LogStart)
	}
}
