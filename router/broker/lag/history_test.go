package lag

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumerScenario describes a simulated member that is sampled every 10 s. Its committed offset,
// log end offset and lag are functions of the elapsed seconds.
type consumerScenario struct {
	committedOffset, endOffset func(s int64) int64
	lagSeconds                 func(s int64) int64
	sinceLastFetch             time.Duration // time since the last fetch, the same at every sample
}

// diagnoseAfter samples the scenario for the given time and returns the diagnosis.
func (w consumerScenario) diagnoseAfter(seconds int64) (cause multiraftv1.LagCause, catchUpTime time.Duration) {
	t := &lagHistory{memberID: "m"}
	at := func(s int64) lagSample {
		return lagSample{
			sinceTrackerStart: time.Duration(s) * time.Second,
			committedOffset:   w.committedOffset(s),
			logEndOffset:      w.endOffset(s),
			timeLag:           time.Duration(w.lagSeconds(s)) * time.Second,
		}
	}

	for s := int64(0); s < seconds; s += 10 {
		t.add(at(s))
	}

	now := at(seconds)
	p := &multiraftv1.ConsumerPosition{
		Lag:   new(now.logEndOffset - now.committedOffset),
		Cause: t.diagnose(now, w.sinceLastFetch, defaultMeasurementInterval),
	}
	estimateCatchUpTimes([]*Measurement{{Position: p, gainPerSecond: t.gainPerSecond(now, defaultMeasurementInterval)}})
	return p.Cause, time.Duration(p.GetCatchesUpMs()) * time.Millisecond
}

func constantSeries(n int64) func(int64) int64 { return func(int64) int64 { return n } }

func linearSeries(n int64) func(int64) int64 { return func(s int64) int64 { return n * s } }

func TestHistoryDiagnosesLagCause(t *testing.T) {
	// The committed offset of a consumer that commits once a minute.
	stepwise := func(s int64) int64 { return s / 60 * 60 * 100 }
	// Seconds since the last once-a-minute commit.
	behindStep := func(s int64) int64 { return s % 60 }

	// The committed offset of a consumer that hangs after 100 s.
	hangs := func(s int64) int64 { return min(s, 100) * 50 }

	// The committed offset of a consumer that commits nothing (-1) during the first 200 s.
	begins := func(s int64) int64 { return max(-1, s-200) }
	for name, test := range map[string]struct {
		consumerScenario
		after int64
		cause multiraftv1.LagCause
		soon  time.Duration // expected catch-up time, or 0 to skip that check
	}{
		"it has been watched for less than a minute": {
			consumerScenario{constantSeries(0), constantSeries(100), linearSeries(1), -1},
			50,
			0,
			0,
		},
		"it asks for nothing": {
			consumerScenario{constantSeries(0), constantSeries(100), linearSeries(1), -1},
			60,
			multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING,
			0,
		},
		"it has asked for nothing for two minutes": {
			consumerScenario{constantSeries(0), constantSeries(100), linearSeries(1), 2 * time.Minute},
			60,
			multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING,
			0,
		},
		"it commits nothing": {
			consumerScenario{constantSeries(0), constantSeries(100), linearSeries(1), time.Second},
			60,
			multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING,
			0,
		},
		"what it lacks is new": {
			consumerScenario{constantSeries(0), constantSeries(100), constantSeries(9), time.Second},
			600,
			0,
			0,
		},
		"it commits once a minute": {
			consumerScenario{stepwise, linearSeries(100), behindStep, time.Second},
			659,
			0,
			0,
		},
		"more comes than it gets done": {
			consumerScenario{linearSeries(50), linearSeries(70), linearSeries(1), time.Second},
			300,
			multiraftv1.LagCause_LAG_CAUSE_SLOW,
			0,
		},
		"it gets on, and nothing comes": {
			consumerScenario{linearSeries(50), constantSeries(60_000), constantSeries(600), time.Second},
			200,
			multiraftv1.LagCause_LAG_CAUSE_SLOW,
			1000 * time.Second,
		},
		"it has got stuck a moment ago": {
			consumerScenario{hangs, constantSeries(60_000), linearSeries(1), time.Second},
			130,
			multiraftv1.LagCause_LAG_CAUSE_SLOW,
			0,
		},
		"it has got stuck, and asks for more": {
			consumerScenario{hangs, constantSeries(60_000), linearSeries(1), time.Second},
			170,
			multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING,
			0,
		},
		"it has got stuck, and asks for nothing": {
			consumerScenario{hangs, constantSeries(60_000), linearSeries(1), -1},
			170,
			multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING,
			0,
		},
		"it commits for the first time": {
			consumerScenario{begins, constantSeries(60_000), linearSeries(1), time.Second},
			200,
			0,
			0,
		},
		"it has begun to commit two minutes ago": {
			consumerScenario{begins, constantSeries(60_000), linearSeries(1), time.Second},
			320,
			multiraftv1.LagCause_LAG_CAUSE_SLOW,
			59_880 * time.Second,
		},
	} {
		cause, catchUpTime := test.consumerScenario.diagnoseAfter(test.after)
		if cause != test.cause || test.soon != 0 && catchUpTime.Round(time.Second) != test.soon {
			t.Errorf("%s: diagnosed lag cause = %v with catch-up time %v, want %v and %v (0s: any)",
				name, cause, catchUpTime, test.cause, test.soon)
		}
	}
}

func TestNoCatchUpEstimateOnceLagGrowsAgain(t *testing.T) {
	slowsDown := func(s int64) int64 { return min(s, 200)*100 + max(0, s-200)*5 }
	grows := func(s int64) int64 { return 60_000 + 10*s }
	scenario := consumerScenario{slowsDown, grows, constantSeries(600), time.Second}
	for seconds, wantsEstimate := range map[int64]bool{200: true, 270: false} { // order does not matter
		if cause, estimate := scenario.diagnoseAfter(seconds); cause != causeSlow || estimate > 0 != wantsEstimate {
			t.Errorf("after %d s: cause %v with the estimate %v, want SLOW and an estimate: %v",
				seconds, cause, estimate, wantsEstimate)
		}
	}
}

// The member reads only the first of its partitions at the moment.
func TestCatchUpEstimateCoversAllPartitionsOfMember(t *testing.T) {
	for readRate, want := range map[float64]time.Duration{5: 0, 28: 10 * time.Minute} { // order does not matter
		var all []*Measurement
		for range 6 {
			p := &multiraftv1.ConsumerPosition{MemberId: "m", Lag: new(int64(1000)), Cause: causeSlow}
			all = append(all, &Measurement{Position: p, gainPerSecond: -3})
		}

		all[0].gainPerSecond += readRate
		estimateCatchUpTimes(all)
		for i, st := range all {
			if got := st.Position.GetCatchesUpMs(); got != want.Milliseconds() {
				t.Errorf("at %g records per second, partition %d catches up in %d ms, want %v", readRate, i, got, want)
			}
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	h := &lagHistory{}
	for i := range 10 * historySamplesMax {
		h.add(lagSample{sinceTrackerStart: time.Duration(i)})
	}
	if n := len(h.samples); n != historySamplesMax || h.samples[n-1].sinceTrackerStart != 10*historySamplesMax-1 {
		t.Errorf("overfilled lag history has %d samples ending in %v, want %d ending in the newest",
			n, h.samples[n-1], historySamplesMax)
	}
}
