package trace

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/proto/trace"
)

const (
	barWidthMin    = 20
	barWidthMax    = 80
	indentDepthMax = 32 // deeper spans are not indented any further
)

// timelineBarWidth returns the width of the timeline bars in characters. It is a third of the
// terminal width in $COLUMNS, which defaults to 120.
func timelineBarWidth() int {
	width, err := strconv.Atoi(os.Getenv("COLUMNS"))
	if err != nil {
		width = 120
	}
	return min(max(width/3, barWidthMin), barWidthMax)
}

func (t *SpanTree) sortByStartTime() {
	slices.SortStableFunc(t.Spans, func(a, b traceSpan) int {
		return cmp.Or(cmp.Compare(a.StartUnixNanos, b.StartUnixNanos), cmp.Compare(b.DurationNanos, a.DurationNanos),
			cmp.Compare(a.ID, b.ID))
	})
}

// timeline lays out a trace as one row per span. The spans are untrusted input: a parent may be
// missing, and parent links may form a cycle.
type timeline struct {
	tree                 *SpanTree
	barWidth             int
	beginNanos, endNanos int64
	childrenBySpanID     map[string][]int
	isSpanDrawn          []bool
	textColumnsByRow     [][4]string // columns: indented span name, process, duration, notes
	durationBars         []string
}

func newTimeline(t *SpanTree, columns int) *timeline {
	d := &timeline{
		tree:             t,
		barWidth:         columns,
		childrenBySpanID: map[string][]int{},
		isSpanDrawn:      make([]bool, len(t.Spans)),
	}

	known := map[string]bool{}
	for _, s := range t.Spans {
		known[s.ID] = true
	}

	for i, s := range t.Spans {
		if i == 0 || s.StartUnixNanos < d.beginNanos {
			d.beginNanos = s.StartUnixNanos
		}
		d.endNanos = max(d.endNanos, s.StartUnixNanos+s.DurationNanos)
		if known[s.ParentID] {
			d.childrenBySpanID[s.ParentID] = append(d.childrenBySpanID[s.ParentID], i)
		}
	}

	for i, s := range t.Spans {
		if !known[s.ParentID] {
			d.addSpan(i, "", "", 0)
		}
	}

	// Add the spans whose parent links form a cycle; no root span reaches them.
	for i := range t.Spans {
		d.addSpan(i, "", "", 0)
	}
	return d
}

// addSpan adds the rows for span i and its descendants. prefix indents the span's own row.
// childPrefix indents the rows of its descendants.
func (d *timeline) addSpan(i int, prefix, childPrefix string, depth int) {
	if d.isSpanDrawn[i] {
		return
	}

	d.isSpanDrawn[i] = true
	s := &d.tree.Spans[i]
	d.textColumnsByRow = append(d.textColumnsByRow, [4]string{
		prefix + s.Name, s.ProcessName, formatDuration(s.DurationNanos), d.formatSpanAnnotations(s),
	})
	d.durationBars = append(d.durationBars, d.drawBar(s))

	for n, c := range d.childrenBySpanID[s.ID] {
		branch, indent := "├ ", "│ "
		if n == len(d.childrenBySpanID[s.ID])-1 {
			branch, indent = "└ ", "  "
		}
		if depth >= indentDepthMax {
			branch, indent = "", ""
		}
		d.addSpan(c, childPrefix+branch, childPrefix+indent, depth+1)
	}
}

// drawBar draws the time range of a span relative to the whole trace. A span shorter than one
// column gets a thin stroke.
func (d *timeline) drawBar(s *traceSpan) string {
	whole := max(d.endNanos-d.beginNanos, 1)
	from := int((s.StartUnixNanos - d.beginNanos) * int64(d.barWidth) / whole)
	to := int((s.StartUnixNanos + max(s.DurationNanos, 0) - d.beginNanos) * int64(d.barWidth) / whole)
	from = min(from, d.barWidth-1)

	stroke := "▏"
	if to > from {
		stroke = strings.Repeat("█", to-from)
	}
	return strings.Repeat(" ", from) + stroke + strings.Repeat(" ", d.barWidth-from-max(to-from, 1))
}

// displayedSpanAttributes lists the span attributes that the timeline prints, with a short label
// for each.
var displayedSpanAttributes = []struct{ key, label string }{
	{trace.AttrMerged, "merged"},
	{trace.AttrTo, "to node"},
	{trace.AttrQuorum, "quorum"},
	{trace.AttrOffset, "offset"},
	{trace.AttrFsynced, "fsynced"},
	{trace.AttrSharedWrites, "writes"},
	{trace.AttrSharedAppends, "appends"},
	{trace.AttrChange, "change"},
	{trace.AttrResult, "result"},
	{trace.AttrTarget, "target"},
	{trace.AttrClient, "client"},
	{trace.AttrMember, "member"},
	{trace.AttrConsumerGroup, "group"},
}

func (d *timeline) formatSpanAnnotations(s *traceSpan) string {
	var notes []string
	for _, a := range displayedSpanAttributes {
		if v, ok := s.Attributes[a.key]; ok {
			notes = append(notes, usertext.Printable(fmt.Sprintf("%s=%v", a.label, v)))
		}
	}

	others := map[string]bool{}
	for _, l := range s.Links {
		if l.TraceID != d.tree.ID {
			others[l.TraceID] = true
		}
	}

	for _, id := range slices.Sorted(maps.Keys(others)) {
		notes = append(notes, "see trace "+id)
	}

	if s.ErrorMessage != "" {
		notes = append(notes, "FAILED: "+s.ErrorMessage)
	}
	return strings.Join(notes, " ")
}

func (d *timeline) renderLines() []string {
	var widths [3]int
	processes := map[string]bool{}
	for _, r := range d.textColumnsByRow {
		processes[r[1]] = true
		for i := range widths {
			widths[i] = max(widths[i], utf8.RuneCountInString(r[i]))
		}
	}

	lines := []string{
		fmt.Sprintf("trace %s: %s, %d spans, %s", d.tree.ID, formatDuration(d.endNanos-d.beginNanos),
			len(d.textColumnsByRow), strings.Join(slices.Sorted(maps.Keys(processes)), ", ")),
		fmt.Sprintf("began %s", time.Unix(0, d.beginNanos).UTC().Format(time.RFC3339Nano)),
	}

	for i, r := range d.textColumnsByRow {
		line := padRight(r[0], widths[0]) + "  " + padRight(r[1], widths[1]) + "  " +
			strings.Repeat(" ", widths[2]-utf8.RuneCountInString(r[2])) + r[2] + " |" + d.durationBars[i] + "|"
		if r[3] != "" {
			line += " " + r[3]
		}
		lines = append(lines, line)
	}

	return lines
}

func padRight(s string, width int) string {
	return s + strings.Repeat(" ", width-utf8.RuneCountInString(s))
}

// formatDuration rounds a duration to about three significant digits and formats it.
func formatDuration(nanos int64) string {
	d := time.Duration(nanos)
	switch {
	case d < time.Microsecond:
		return d.String()
	case d < time.Millisecond:
		return d.Round(100 * time.Nanosecond).String()
	case d < time.Second:
		return d.Round(10 * time.Microsecond).String()
	default:
		return d.Round(time.Millisecond).String()
	}
}
