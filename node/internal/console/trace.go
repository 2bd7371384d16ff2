package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// Layout and limits of a trace diagram. Lengths are in SVG user units.
const (
	timeAxisStartX = 230 // x coordinate where the time axis starts, right of the span names
	timeAxisWidth  = 535
	rowHeight      = 20
	spansMax       = 200
	indentDepthMax = 8
)

// traceDiagram is the waterfall diagram of one traced append.
type traceDiagram struct {
	ID, Topic, Partition, Offset string
	Duration                     string
	QuorumNodes                  string // the nodes that formed the quorum for the append
	Bars                         []traceSpanBar
	Height                       int
	AxisTicks                    []timeAxisTick
}

type traceSpanBar struct {
	Name, Node, Duration string
	Indent, X, Y, Width  svgLength
	Color                uint64 // color index from 0 to 4, derived from the node ID
	// LabelPosition is where the duration label goes: "after", "before" or "inside" the bar.
	LabelPosition  string
	FailureMessage string
}

// TextY returns the y coordinate of the text in the bar's row.
func (b traceSpanBar) TextY() svgLength { return b.Y + 10 }

// LabelBeforeX returns the x coordinate where a label to the left of the bar ends.
func (b traceSpanBar) LabelBeforeX() svgLength { return b.X - 4 }

// LabelInsideX returns the x coordinate where a label inside the bar ends.
func (b traceSpanBar) LabelInsideX() svgLength { return b.X + b.Width - 5 }

// LabelAfterX returns the x coordinate where a label to the right of the bar starts.
func (b traceSpanBar) LabelAfterX() svgLength { return b.X + b.Width + 4 }

type timeAxisTick struct {
	X    svgLength
	Text string
}

type spanWithNodeID struct {
	*multiraftv1.TraceSpan
	node uint64
}

func (c *Console) serveTrace(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	d := traceDiagram{
		ID:        strings.ToLower(r.FormValue("id")),
		Topic:     r.FormValue("topic"),
		Partition: r.FormValue("partition"),
		Offset:    r.FormValue("offset"),
	}

	// Call GetTrace only for its permission check. The spans are collected from all nodes below.
	if _, err := c.adminClient.GetTrace(v.ctx, &multiraftv1.GetTraceRequest{TraceId: d.ID}); err != nil {
		return nil, err
	}

	var spans []spanWithNodeID
	for _, answer := range c.cfg.Services.Spans(r.Context(), d.ID) {
		for _, s := range answer.GetSpans() {
			spans = append(spans, spanWithNodeID{s, answer.GetNodeId()})
		}
	}

	d.layOutBars(spans[:min(len(spans), spansMax)])
	return &pageToRender{templateName: "trace", title: "Append trace", autoRefresh: true, templateData: d}, nil
}

// layOutBars adds one bar per span, with children below their parent.
func (d *traceDiagram) layOutBars(spans []spanWithNodeID) {
	if len(spans) == 0 {
		return
	}

	slices.SortStableFunc(spans, func(a, b spanWithNodeID) int {
		return cmp.Compare(a.GetStartUnixNano(), b.GetStartUnixNano())
	})
	begin := spans[0].GetStartUnixNano()
	end := int64(0)
	known := map[string]bool{}
	below := map[string][]spanWithNodeID{}
	for _, s := range spans {
		known[string(s.GetSpanId())] = true
		end = max(end, s.GetEndUnixNano())
	}

	for _, s := range spans {
		parent := string(s.GetParentSpanId())
		if !known[parent] {
			parent = ""
		}
		below[parent] = append(below[parent], s)
	}

	scale := timeAxisWidth / float64(max(end-begin, 1))
	var add func(parent string, depth int)
	add = func(parent string, depth int) {
		all := below[parent]
		// Remove the parent from the map, so that its children are visited only once. A client can
		// send parent IDs that form a cycle, which would otherwise cause endless recursion.
		delete(below, parent)
		for _, s := range all {
			d.addBar(s, depth, begin, scale)
			add(string(s.GetSpanId()), depth+1)
		}
	}

	add("", 0)
	d.Duration = formatNanos(end - begin)
	d.Height = len(d.Bars)*rowHeight + 24
	for i := range 5 {
		d.AxisTicks = append(d.AxisTicks, timeAxisTick{
			svgLength(timeAxisStartX + timeAxisWidth*float64(i)/4),
			formatNanos((end - begin) * int64(i) / 4),
		})
	}
}

func (d *traceDiagram) addBar(s spanWithNodeID, depth int, begin int64, scale float64) {
	b := traceSpanBar{
		Name:           s.GetName(),
		Node:           fmt.Sprintf("node %d", s.node),
		Duration:       formatNanos(s.GetEndUnixNano() - s.GetStartUnixNano()),
		Color:          (s.node - 1) % 5,
		Indent:         svgLength(min(depth, indentDepthMax) * 10),
		Y:              svgLength(len(d.Bars)*rowHeight + 22),
		FailureMessage: s.GetFailure(),
	}

	b.X = svgLength(timeAxisStartX + float64(s.GetStartUnixNano()-begin)*scale)
	b.Width = svgLength(max(float64(s.GetEndUnixNano()-s.GetStartUnixNano())*scale, 1.5))
	b.LabelPosition = "after"
	switch {
	case b.Width > timeAxisWidth/2:
		b.LabelPosition = "inside"
	case b.LabelAfterX() > timeAxisStartX+timeAxisWidth-40:
		b.LabelPosition = "before"
	}

	for _, a := range s.GetAttributes() {
		if a.GetKey() == trace.AttrQuorum {
			d.QuorumNodes = strings.ReplaceAll(a.GetText(), ",", ", ")
		}
	}
	d.Bars = append(d.Bars, b)
}

// formatNanos formats a span duration in microseconds or milliseconds.
func formatNanos(nanos int64) string {
	d := time.Duration(nanos)
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs", d.Microseconds())
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%.2f ms", float64(d)/1e6)
	}
	return fmt.Sprintf("%.0f ms", float64(d)/1e6)
}
