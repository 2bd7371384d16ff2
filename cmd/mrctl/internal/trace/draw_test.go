package trace

import (
	"bytes"
	"strings"
	"testing"
)

func TestDrawShowsSpanTreeAndTimeline(t *testing.T) {
	tree := &SpanTree{ID: strings.Repeat("ab", 16), Spans: []traceSpan{
		{
			ID:             "5",
			ParentID:       "1",
			Name:           "commit",
			ProcessName:    "node 1",
			StartUnixNanos: 1_000,
			DurationNanos:  500_000,
			Attributes:     map[string]any{"multiraft.quorum": "1,3"},
		},
		{
			ID:             "1",
			ParentID:       "ff",
			Name:           "append receive",
			ProcessName:    "node 1",
			StartUnixNanos: 0,
			DurationNanos:  1_000_000,
		},
		{
			ID:             "2",
			ParentID:       "1",
			Name:           "replicate",
			ProcessName:    "node 1",
			StartUnixNanos: 500_000,
			DurationNanos:  500_000,
			ErrorMessage:   "not acknowledged in time",
		},
		{
			ID:             "3",
			ParentID:       "2",
			Name:           "log write",
			ProcessName:    "node 12",
			StartUnixNanos: 600_000,
			DurationNanos:  100,
			Links:          []traceLink{{strings.Repeat("cd", 16), "1"}},
		},
		{ID: "4", ParentID: "2", Name: "answer", ProcessName: "node 12", StartUnixNanos: 700_000, DurationNanos: -5},
		{ID: "8", ParentID: "9", Name: "circle", ProcessName: "node 1", StartUnixNanos: 700_000, DurationNanos: 1},
		{ID: "9", ParentID: "8", Name: "circle", ProcessName: "node 1", StartUnixNanos: 700_000, DurationNanos: 1},
	}}

	tree.sortByStartTime()
	var out bytes.Buffer
	if err := tree.draw(&out, 20); err != nil {
		t.Fatal(err)
	}

	want := `trace abababababababababababababababab: 1ms, 7 spans, node 1, node 12
began 1970-01-01T00:00:00Z
append receive  node 1     1ms |████████████████████|
├ commit        node 1   500µs |██████████          | quorum=1,3
└ replicate     node 1   500µs |          ██████████| FAILED: not acknowledged in time
  ├ log write   node 12  100ns |            ▏       | see trace cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
  └ answer      node 12   -5ns |              ▏     |
circle          node 1     1ns |              ▏     |
└ circle        node 1     1ns |              ▏     |
`
	if out.String() != want {
		t.Errorf("draw() wrote:\n%s\nwant:\n%s", &out, want)
	}
}
