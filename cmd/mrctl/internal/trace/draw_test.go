package trace

import (
	"bytes"
	"strings"
	"testing"
)

func TestDrawShowsSpanTreeAndTimeline(t *testing.T) {
	tree := &SpanTree{ID: strings.Repeat("ab", 16), Spans: []traceSpan{
		{ID: "5", Parent: "1", Name: "commit", Process: "node 1", Start: 1_000, Duration: 500_000, Attributes: map[string]any{"multiraft.quorum": "1,3"}},
		{ID: "1", Parent: "ff", Name: "append receive", Process: "node 1", Start: 0, Duration: 1_000_000},
		{ID: "2", Parent: "1", Name: "replicate", Process: "node 1", Start: 500_000, Duration: 500_000, Failure: "not acknowledged in time"},
		{ID: "3", Parent: "2", Name: "log write", Process: "node 12", Start: 600_000, Duration: 100, Links: []traceLink{{strings.Repeat("cd", 16), "1"}}},
		{ID: "4", Parent: "2", Name: "answer", Process: "node 12", Start: 700_000, Duration: -5},
		{ID: "8", Parent: "9", Name: "circle", Process: "node 1", Start: 700_000, Duration: 1},
		{ID: "9", Parent: "8", Name: "circle", Process: "node 1", Start: 700_000, Duration: 1},
	}}
	tree.sort()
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
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}
