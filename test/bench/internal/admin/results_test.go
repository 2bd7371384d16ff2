package admin

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// times returns a series of one round.
func times(smallMillis, largeMillis float64) series {
	return series{samples: [2][]sample{{{millis: smallMillis}}, {{millis: largeMillis}}}}
}

// writes returns a series with one round for each slowest write at the large size.
func writes(aloneMillis float64, slowestMillis ...float64) series {
	s := times(1, 1)
	s.samples[large] = convert(slowestMillis, func(millis float64) sample {
		return sample{millis: 1, writeMillis: millis, writeAloneMillis: aloneMillis}
	})
	return s
}

func TestFindings(t *testing.T) {
	t.Parallel()
	failed := series{err: errors.New("refused")}
	for _, test := range []struct {
		name string
		row  row
		want string
	}{
		{"at the limits", row{ours: times(2, 30), ofPeer: times(1.1, 15.1)}, ""},
		{"superlinear", row{ours: times(2, 31)}, "grows"},
		{"flat", row{benchCase: benchCase{isFlat: true}, ours: times(1, 2)}, ""},
		{"not flat", row{benchCase: benchCase{isFlat: true}, ours: times(1, 2.1)}, "grows"},
		{"slow at the small size", row{ours: times(2.1, 10), ofPeer: times(1, 10)}, "slow"},
		{"slow at the large size", row{ours: times(1, 21), ofPeer: times(1, 10)}, "grows slow"},
		{"short write", row{benchCase: benchCase{timesWrite: true}, ours: times(9, 9), ofPeer: times(1, 1)}, ""},
		{"write at the limit", row{ours: writes(1, 25)}, ""},
		{"slow write", row{ours: writes(1, 26)}, "disturbs"},
		{"slow write on a slow machine", row{ours: writes(20, 60)}, ""},
		{"slow write in one round of three", row{ours: writes(1, 2, 300, 2)}, ""},
		{"slow write in two rounds of three", row{ours: writes(1, 300, 2, 300)}, "disturbs"},
		{"failed", row{ours: failed, ofPeer: times(1, 1)}, "failed"},
		{"failed peer", row{ours: times(1, 1), ofPeer: failed}, "peer failed"},
	} {
		if got := strings.Join(test.row.findings(), " "); got != test.want {
			t.Errorf("%s: findings() = %q, want %q", test.name, got, test.want)
		}
	}
}

func TestResultsDiscardSamplesOfFailedCase(t *testing.T) {
	t.Parallel()
	c := benchCase{name: "Metadata", goal: goal{millisMax: 10}}
	r := results{}
	r.fail(seriesKey{c.name, baselineName}, errors.New("unknown request"))
	if err := r.failures(); err != nil {
		t.Errorf("failures() = %v after a failure of the baseline, want nil", err)
	}

	ours := seriesKey{c.name, harness.Multiraftd}
	r.add(ours, small, sample{millis: 1})
	r.add(ours, large, sample{millis: 1})
	refusal := errors.New("refused")
	r.fail(ours, refusal)
	if err := r.failures(); !errors.Is(err, refusal) {
		t.Errorf("failures() = %v, want %v", err, refusal)
	}
	if got := formatGoals([]row{r.row(c)}); !strings.Contains(got, "| not measured |") {
		t.Errorf("formatGoals() = %s, want the goal not to be measured", got)
	}
}

func TestFormatGoals(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		goal goal
		want string
	}{
		{goal{millisMax: 10}, "| 8.00 | 10.0 | yes |"},
		{goal{peerRatioMax: 1.5}, "| 2.00 | 1.50 | no |"},
		{goal{baselineRatioMax: 0.25}, "| 0.20 | 0.25 | yes |"},
	} {
		r := row{benchCase{goal: test.goal}, times(1, 8), times(1, 4), times(1, 40)}
		if got := formatGoals([]row{r}); !strings.Contains(got, test.want) {
			t.Errorf("formatGoals(%+v) = %s, want a row with %s", test.goal, got, test.want)
		}
	}
}

func TestSlowestWriteOverlapsOperation(t *testing.T) {
	t.Parallel()
	between := func(start, end int64) interval { return interval{time.UnixMilli(start), time.UnixMilli(end)} }
	p := &steadyProducer{writes: []interval{between(0, 90), between(95, 125), between(130, 132), between(200, 280)}}

	got, err := p.slowestDuring(between(100, 101), between(131, 190))
	if want := 30 * time.Millisecond; got != want || err != nil {
		t.Errorf("slowestDuring() = %v, %v, want %v", got, err, want)
	}
}
