package lag

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// scenario describes a simulated member that is sampled every 10 s. Its committed offset, log end
// offset and lag are functions of the elapsed seconds.
type scenario struct {
	committed, end func(s int64) int64
	lag            func(s int64) int64 // in seconds
	fetched        time.Duration       // time since the last fetch, the same at every sample
}

// diagnoseAfter samples the scenario for the given time and returns the diagnosis.
func (w scenario) diagnoseAfter(seconds int64) diagnosis {
	t := &history{member: "m"}
	at := func(s int64) sample {
		return sample{at: time.Duration(s) * time.Second, committed: w.committed(s), end: w.end(s), lag: time.Duration(w.lag(s)) * time.Second}
	}
	for s := int64(0); s < seconds; s += 10 {
		t.add(at(s))
	}
	return t.diagnose(at(seconds), w.fetched, lagInterval)
}

func constant(n int64) func(int64) int64 { return func(int64) int64 { return n } }

func linear(n int64) func(int64) int64 { return func(s int64) int64 { return n * s } }

func TestHistoryDiagnosesLagCause(t *testing.T) {
	stepwise := func(s int64) int64 { return s / 60 * 60 * 100 } // commits everything once a minute
	behindStep := func(s int64) int64 { return s % 60 }          // lag in seconds since that commit
	hangs := func(s int64) int64 { return min(s, 100) * 50 }     // stops after 100 s
	begins := func(s int64) int64 { return max(-1, s-200) }      // commits from 200 s on
	for name, test := range map[string]struct {
		scenario
		after int64
		cause multiraftv1.LagCause
		soon  time.Duration // expected catch-up time; 0 is not checked
	}{
		"it has been watched for less than a minute": {scenario{constant(0), constant(100), linear(1), -1}, 50, 0, 0},
		"it asks for nothing":                        {scenario{constant(0), constant(100), linear(1), -1}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it has asked for nothing for two minutes":   {scenario{constant(0), constant(100), linear(1), 2 * time.Minute}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it commits nothing":                         {scenario{constant(0), constant(100), linear(1), time.Second}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, 0},
		"what it lacks is new":                       {scenario{constant(0), constant(100), constant(9), time.Second}, 600, 0, 0},
		"it commits once a minute":                   {scenario{stepwise, linear(100), behindStep, time.Second}, 659, 0, 0},
		"more comes than it gets done":               {scenario{linear(50), linear(70), linear(1), time.Second}, 300, multiraftv1.LagCause_LAG_CAUSE_SLOW, 0},
		"it gets on, and nothing comes":              {scenario{linear(50), constant(60_000), constant(600), time.Second}, 200, multiraftv1.LagCause_LAG_CAUSE_SLOW, 1000 * time.Second},
		"it has got stuck a moment ago":              {scenario{hangs, constant(60_000), linear(1), time.Second}, 130, multiraftv1.LagCause_LAG_CAUSE_SLOW, 0},
		"it has got stuck, and asks for more":        {scenario{hangs, constant(60_000), linear(1), time.Second}, 170, multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, 0},
		"it has got stuck, and asks for nothing":     {scenario{hangs, constant(60_000), linear(1), -1}, 170, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it commits for the first time":              {scenario{begins, constant(60_000), linear(1), time.Second}, 200, 0, 0},
		"it has begun to commit two minutes ago":     {scenario{begins, constant(60_000), linear(1), time.Second}, 320, multiraftv1.LagCause_LAG_CAUSE_SLOW, 59_880 * time.Second},
	} {
		v := test.scenario.diagnoseAfter(test.after)
		if v.cause != test.cause || test.soon != 0 && v.catchUpTime.Round(time.Second) != test.soon {
			t.Errorf("%s: %v, caught up in %v, want %v and %v", name, v.cause, v.catchUpTime, test.cause, test.soon)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	h := &history{}
	for i := range 10 * historyLength {
		h.add(sample{at: time.Duration(i)})
	}
	if n := len(h.samples); n != historyLength || h.samples[n-1].at != 10*historyLength-1 {
		t.Errorf("%d points, the last %v", n, h.samples[n-1])
	}
}
