package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// A series returns what a plain array of all samples would, in bounded space.
func TestSeriesMatchesPlainArray(t *testing.T) {
	random := testkit.Rand()
	for range 50 {
		var s series
		var all []float64
		for slot := range 3 * samplesPerSeriesMax {
			all = append(all, unknownSample)
			if random.IntN(5) > 0 {
				all[slot] = float64(random.IntN(4) - 1)
				s.add(slot, all[slot], nil)
			}

			isKnown := func(v float64) bool { return v != unknownSample }
			trim := func(values []float64) []float64 {
				if i := slices.IndexFunc(values, isKnown); i >= 0 {
					return values[i:]
				}
				return nil
			}

			want := trim(all[max(0, slot+1-samplesPerSeriesMax):])
			if got := s.samplesUntil(slot); !slices.Equal(got, want) || len(s.points) > int(samplesPerSeriesMax) {
				t.Fatalf("samplesUntil(%d) = %v from %d points, want %v", slot, got, len(s.points), want)
			}
		}
	}
}

func TestSeriesOfIdleTopicHasOnePoint(t *testing.T) {
	var s series
	for slot := range 3 * samplesPerSeriesMax {
		s.add(slot, 0, nil)
	}
	if len(s.points) != 1 {
		t.Errorf("an idle series has %d points, want 1", len(s.points))
	}
}

// A topic counts for the ACL check exactly as long as a sample includes it, also beyond the limit.
func TestSeriesTracksItsTopicsForAnHour(t *testing.T) {
	var many []string
	for i := range topicsPerSeriesMax {
		many = append(many, fmt.Sprint("public-", i))
	}

	isPublic := func(topic string) bool { return topic != "secret" }
	for _, topics := range [][]string{{"secret"}, append(many, "secret")} {
		var s series
		s.add(0, 1, topics)
		for slot := int32(1); slot <= samplesPerSeriesMax; slot++ {
			s.add(slot, 1, many[:1])
			if got, want := s.includesOnly(isPublic, slot), slot == samplesPerSeriesMax; got != want {
				t.Fatalf("with %d topics, includesOnly in slot %d = %t, want %t", len(topics), slot, got, want)
			}
		}
	}
}

func TestChartReportsSeriesLimit(t *testing.T) {
	h := newChartHistory()
	for id := range uint64(seriesPerKindMax + 1) {
		h.topics.add(id, 0, 5, nil)
	}

	v := &visitor{canListAllResources: true}
	if c := h.topicChart(seriesPerKindMax-1, v); c.Latest != 5 {
		t.Errorf("chart of the last topic within the limit = %+v, want the sample 5", c)
	}
	if c := h.topicChart(seriesPerKindMax, v); !strings.Contains(c.Note, "limit of 20,000 topics") {
		t.Errorf("chart of a topic beyond the limit = %+v, want a note about the limit", c)
	}
}

func TestChartLeavesGapsOpen(t *testing.T) {
	c := newChart("", "", []float64{10, unknownSample, 0}, time.Now())
	if len(c.Lines) != 2 || c.Lines[0].Line != "0.0,1.0 100.0,1.0 200.0,1.0" ||
		c.Lines[1].Line != "400.0,59.0 500.0,59.0 600.0,59.0" || !slices.Equal(c.Gaps, []chartGap{{200, 200}}) {
		t.Errorf("chart of 10, unknown and 0 = %+v, want two lines with a gap between them", c)
	}
}

func TestSeriesOfFinishedJobsGoFirst(t *testing.T) {
	set := seriesSet[string]{}
	const last = 3 * samplesPerSeriesMax
	for slot := range last + 1 {
		set.add("service", slot, 1, nil)
	}
	set.add("job", last, 1, nil)

	for _, step := range []struct {
		now                  int32
		wantJob, wantService bool
	}{
		{last + 1, true, true},
		{last + 2, false, true},
		{last + samplesPerSeriesMax - 1, false, true},
		{last + samplesPerSeriesMax, false, false},
	} {
		set.dropMissingLongerThanSeen(step.now)
		if job, service := set["job"] != nil, set["service"] != nil; job != step.wantJob ||
			service != step.wantService {
			t.Errorf("%d slots after the last sample, the set has the job: %v, and the service: %v, want %v and %v",
				step.now-last, job, service, step.wantJob, step.wantService)
		}
	}
}
