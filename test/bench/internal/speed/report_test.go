package speed

import (
	"strings"
	"testing"
)

// A failed round is left out of the ratio, and a row with a zero has no ratio.
func TestMarkdownRatios(t *testing.T) {
	got := markdown("Case", []series{
		{Name: "new", Rounds: []*result{{{"rate", 20}, {"idle", 1}}, {{"rate", 40}, {"idle", 1}}}},
		{Name: "old", Rounds: []*result{nil, {{"rate", 10}, {"idle", 0}}}},
	})

	for _, want := range []string{"| rate | 30.0 | 10.0 | 4.000 |", "| idle | 1.00 | 0.00 | - |"} {
		if !strings.Contains(got, want) {
			t.Errorf("markdown() = %s, want the row %q", got, want)
		}
	}
}

// A system that a row skips has no value in that row.
func TestMergeSeries(t *testing.T) {
	one := func(system, row string, value float64) series {
		return series{Name: system, Rounds: []*result{{{row, value}}}}
	}

	all := mergeSeries(nil, []series{one("build", "a", 1)})
	all = mergeSeries(all, []series{one("build", "b", 2), one("kafka", "b", 3)})
	if len(all) != 2 {
		t.Fatalf("mergeSeries returned %d series, want 2", len(all))
	}

	build, kafka := *all[0].Rounds[0], *all[1].Rounds[0]
	if build.get("a") != 1 || build.get("b") != 2 || len(kafka) != 1 || kafka.get("b") != 3 {
		t.Errorf("mergeSeries = %v and %v, want a=1 b=2 and b=3", build, kafka)
	}
}
