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
