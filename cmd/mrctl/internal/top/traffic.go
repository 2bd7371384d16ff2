package top

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// The values of --by.
const (
	byClient    = "client"
	byTopic     = "topic"
	byPartition = "partition"
	byNode      = "node"
)

var trafficMeasures = map[string]func(output.Rates) float64{
	"bytes":   func(r output.Rates) float64 { return r.BytesIn + r.BytesOut },
	"in":      func(r output.Rates) float64 { return r.BytesIn },
	"out":     func(r output.Rates) float64 { return r.BytesOut },
	"records": func(r output.Rates) float64 { return r.RecordsIn + r.RecordsOut },
}

// trafficRanking lists the busiest topics, partitions or nodes.
type trafficRanking struct {
	Rows []trafficRow `json:"rows"`
	// Other is the sum of the rows beyond the limit.
	Other        output.Rates `json:"other"`
	MissingNodes []uint64     `json:"missing_nodes"`

	header string // of the columns before the rates
}

type trafficRow struct {
	Topic     string  `json:"topic,omitempty"`
	Partition *uint32 `json:"partition,omitempty"`
	Leader    uint64  `json:"leader,omitempty"`
	Node      uint64  `json:"node,omitempty"`
	Leaders   *uint32 `json:"leaders,omitempty"`
	output.Rates

	cells string // the columns before the rates
}

func newTrafficRanking(
	resp *multiraftv1.DescribeTrafficResponse, by string, measure func(output.Rates) float64, limit int,
) trafficRanking {
	r := trafficRanking{Rows: []trafficRow{}, MissingNodes: output.EmptyIfNil(resp.GetMissingNodes())}
	switch by {
	case byTopic:
		r.header = "TOPIC"
		for _, t := range resp.GetTopics() {
			if t.GetRates() != nil {
				r.Rows = append(r.Rows,
					trafficRow{Topic: t.GetName(), Rates: output.NewRates(t.GetRates()), cells: t.GetName()})
			}
		}
	case byPartition:
		r.header = "TOPIC\tPARTITION\tLEADER"
		for _, p := range resp.GetPartitions() {
			r.Rows = append(r.Rows, trafficRow{
				Topic: p.GetTopic(), Partition: new(p.GetPartition()), Leader: p.GetLeader(),
				Rates: output.NewRates(p.GetRates()),
				cells: fmt.Sprintf("%s\t%d\t%s", p.GetTopic(), p.GetPartition(), output.FormatIDOrNone(p.GetLeader())),
			})
		}
	case byNode:
		r.header = "NODE\tLEADERS"
		for _, n := range resp.GetNodes() {
			r.Rows = append(r.Rows, trafficRow{
				Node: n.GetNodeId(), Leaders: new(n.GetLeaders()), Rates: output.NewRates(n.GetRates()),
				cells: fmt.Sprintf("%d\t%d", n.GetNodeId(), n.GetLeaders()),
			})
		}
	}

	slices.SortStableFunc(r.Rows, func(a, b trafficRow) int { return cmp.Compare(measure(b.Rates), measure(a.Rates)) })
	kept := min(len(r.Rows), limit)
	for _, row := range r.Rows[kept:] {
		r.Other.BytesIn += row.BytesIn
		r.Other.BytesOut += row.BytesOut
		r.Other.RecordsIn += row.RecordsIn
		r.Other.RecordsOut += row.RecordsOut
	}
	r.Rows = r.Rows[:kept]
	return r
}

func (r trafficRanking) writeText(w io.Writer) {
	fmt.Fprintf(w, "%s\t%s\n", r.header, output.RatesHeader)
	for _, row := range r.Rows {
		fmt.Fprintf(w, "%s\t%s\n", row.cells, row.Cells())
	}
	if r.Other != (output.Rates{}) {
		fmt.Fprintf(w, "(other)%s\t%s\n", strings.Repeat("\t-", strings.Count(r.header, "\t")), r.Other.Cells())
	}

	if len(r.MissingNodes) > 0 {
		fmt.Fprintf(w, "\n%s\n", output.MissingTrafficText(r.MissingNodes))
	}
}
