package lag

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// walk is a member as it is looked at every 10 s by a clock of the test's: what it has committed, and where the log ends, as a function
// of the seconds. Each record is stored at the second of its offset over the log's pace.
type walk struct {
	committed, end func(s int64) int64
	lag            func(s int64) int64 // seconds
	fetched        time.Duration       // how long ago it has fetched, whenever that is asked
}

// after returns what is said of a member after a time.
func (w walk) after(seconds int64) verdict {
	t := &trail{member: "m"}
	at := func(s int64) point {
		return point{at: time.Duration(s) * time.Second, committed: w.committed(s), end: w.end(s), lag: time.Duration(w.lag(s)) * time.Second}
	}
	for s := int64(0); s < seconds; s += 10 {
		t.add(at(s))
	}
	return t.judge(at(seconds), w.fetched, lagInterval)
}

func always(n int64) func(int64) int64 { return func(int64) int64 { return n } }

func by(n int64) func(int64) int64 { return func(s int64) int64 { return n * s } }

func TestWhoIsBehindIsJudgedByWhatItDoes(t *testing.T) {
	stepwise := func(s int64) int64 { return s / 60 * 60 * 100 } // commits everything once a minute
	behindStep := func(s int64) int64 { return s % 60 }          // and lacks what has come since
	hangs := func(s int64) int64 { return min(s, 100) * 50 }     // stops after 100 s
	begins := func(s int64) int64 { return max(-1, s-200) }      // commits from 200 s on
	for name, test := range map[string]struct {
		walk
		after int64
		cause multiraftv1.LagCause
		soon  time.Duration // until it has caught up
	}{
		"it has been watched for less than a minute": {walk{always(0), always(100), by(1), -1}, 50, 0, 0},
		"it asks for nothing":                        {walk{always(0), always(100), by(1), -1}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it has asked for nothing for two minutes":   {walk{always(0), always(100), by(1), 2 * time.Minute}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it commits nothing":                         {walk{always(0), always(100), by(1), time.Second}, 60, multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, 0},
		"what it lacks is new":                       {walk{always(0), always(100), always(9), time.Second}, 600, 0, 0},
		"it commits once a minute":                   {walk{stepwise, by(100), behindStep, time.Second}, 659, 0, 0},
		"more comes than it gets done":               {walk{by(50), by(70), by(1), time.Second}, 300, multiraftv1.LagCause_LAG_CAUSE_SLOW, 0},
		"it gets on, and nothing comes":              {walk{by(50), always(60_000), always(600), time.Second}, 200, multiraftv1.LagCause_LAG_CAUSE_SLOW, 1000 * time.Second},
		"it has got stuck a moment ago":              {walk{hangs, always(60_000), by(1), time.Second}, 130, multiraftv1.LagCause_LAG_CAUSE_SLOW, 0},
		"it has got stuck, and asks for more":        {walk{hangs, always(60_000), by(1), time.Second}, 170, multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, 0},
		"it has got stuck, and asks for nothing":     {walk{hangs, always(60_000), by(1), -1}, 170, multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING, 0},
		"it commits for the first time":              {walk{begins, always(60_000), by(1), time.Second}, 200, 0, 0},
		"it has begun to commit two minutes ago":     {walk{begins, always(60_000), by(1), time.Second}, 320, multiraftv1.LagCause_LAG_CAUSE_SLOW, 59_880 * time.Second},
	} {
		v := test.walk.after(test.after)
		if v.cause != test.cause || test.soon != 0 && v.catchesUp.Round(time.Second) != test.soon {
			t.Errorf("%s: %v, caught up in %v, want %v and %v", name, v.cause, v.catchesUp, test.cause, test.soon)
		}
	}
}

func TestATrailIsBounded(t *testing.T) {
	trail := &trail{}
	for i := range 10 * trailLength {
		trail.add(point{at: time.Duration(i)})
	}
	if n := len(trail.points); n != trailLength || trail.points[n-1].at != 10*trailLength-1 {
		t.Errorf("%d points, the last %v", n, trail.points[n-1])
	}
}
