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

// Sizes of a drawing, in its own units.
const (
	barsFrom  = 230 // where time begins: names are before it
	barsWide  = 535
	laneHigh  = 20
	spansMax  = 200
	depthMost = 8
)

// drawing is one append on its way through the quorum.
type drawing struct {
	ID, Topic, Partition, Offset string
	Took                         string
	Quorum                       string // the nodes whose fsync made the majority
	Bars                         []bar
	High                         int
	Marks                        []mark
}

type bar struct {
	Name, Node, Took    string
	Indent, X, Y, Width units
	Color               uint64 // by node, from 0 to 4
	Place               string // of what it took: after, before or inside the bar
	Failed              string
}

// TextY is where a line of text stands in the lane.
func (b bar) TextY() units { return b.Y + 10 }

// Before is where text ends that stands before the bar.
func (b bar) Before() units { return b.X - 4 }

// Inside is where text ends that stands in the bar.
func (b bar) Inside() units { return b.X + b.Width - 5 }

// After is where text begins that stands behind the bar.
func (b bar) After() units { return b.X + b.Width + 4 }

type mark struct {
	X    units
	Text string
}

type span struct {
	*multiraftv1.TraceSpan
	node uint64
}

func (c *Console) trace(_ http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	d := drawing{ID: strings.ToLower(r.FormValue("id")), Topic: r.FormValue("topic"), Partition: r.FormValue("partition"), Offset: r.FormValue("offset")}
	if _, err := c.admin.GetTrace(v.ctx, &multiraftv1.GetTraceRequest{TraceId: d.ID}); err != nil { // it says who may see traces
		return nil, err
	}
	var spans []span
	for _, answer := range c.cfg.Services.Spans(r.Context(), d.ID) {
		for _, s := range answer.GetSpans() {
			spans = append(spans, span{s, answer.GetNodeId()})
		}
	}
	d.draw(spans[:min(len(spans), spansMax)])
	return &show{page: "trace", title: "Append trace", live: true, with: d}, nil
}

// draw lays the spans out, each under the one that it is part of.
func (d *drawing) draw(spans []span) {
	if len(spans) == 0 {
		return
	}
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.GetStartUnixNano(), b.GetStartUnixNano()) })
	begin, end := spans[0].GetStartUnixNano(), int64(0)
	known, below := map[string]bool{}, map[string][]span{}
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
	scale := barsWide / float64(max(end-begin, 1))
	var add func(parent string, depth int)
	add = func(parent string, depth int) {
		all := below[parent]
		delete(below, parent) // spans come from strangers: they may go in circles
		for _, s := range all {
			d.bar(s, depth, begin, scale)
			add(string(s.GetSpanId()), depth+1)
		}
	}
	add("", 0)
	d.Took, d.High = precise(end-begin), len(d.Bars)*laneHigh+24
	for i := range 5 {
		d.Marks = append(d.Marks, mark{units(barsFrom + barsWide*float64(i)/4), precise((end - begin) * int64(i) / 4)})
	}
}

func (d *drawing) bar(s span, depth int, begin int64, scale float64) {
	b := bar{Name: s.GetName(), Node: fmt.Sprintf("node %d", s.node), Took: precise(s.GetEndUnixNano() - s.GetStartUnixNano()), Color: (s.node - 1) % 5,
		Indent: units(min(depth, depthMost) * 10), Y: units(len(d.Bars)*laneHigh + 22), Failed: s.GetFailure()}
	b.X = units(barsFrom + float64(s.GetStartUnixNano()-begin)*scale)
	b.Width = units(max(float64(s.GetEndUnixNano()-s.GetStartUnixNano())*scale, 1.5))
	switch b.Place = "after"; {
	case b.Width > barsWide/2:
		b.Place = "inside"
	case b.After() > barsFrom+barsWide-40:
		b.Place = "before"
	}
	for _, a := range s.GetAttributes() {
		if a.GetKey() == trace.AttrQuorum {
			d.Quorum = strings.ReplaceAll(a.GetText(), ",", ", ")
		}
	}
	d.Bars = append(d.Bars, b)
}

// precise is a duration in three digits that count.
func precise(nanos int64) string {
	d := time.Duration(nanos)
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs", d.Microseconds())
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%.2f ms", float64(d)/1e6)
	}
	return fmt.Sprintf("%.0f ms", float64(d)/1e6)
}
