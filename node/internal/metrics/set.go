package metrics

import (
	"cmp"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// CounterSource enumerates a package's counters. It may also implement histogramSource.
type CounterSource interface {
	Each(f func(name, label, value, help string, v uint64))
}

type histogramSource interface {
	EachHistogram(f func(name, label, value, help string, r measure.Reading))
}

// Prefix starts the name of every metric.
const Prefix = "multiraft_"

// Kind is a Prometheus metric type.
type Kind string

// The kinds of metrics.
const (
	KindCounter   Kind = "counter"
	KindGauge     Kind = "gauge"
	KindHistogram Kind = "histogram"
)

// Metric is one metric with its values at the time of a scrape. It is built only for a scrape.
// Between scrapes, components update plain atomic counters, which is cheap on the hot path.
type Metric struct {
	Name   string // Prometheus name, without Prefix
	Kind   Kind
	Help   string
	Labels []string
	Points []Point
}

// Point is one series of a metric: its label values and its current value.
type Point struct {
	LabelValues []string
	Value       float64
	Histogram   measure.Reading // set for histograms only
}

// Unit returns the metric's unit in OpenTelemetry notation.
func (m *Metric) Unit() string {
	switch {
	case strings.HasSuffix(m.Name, "_seconds"):
		return "s"
	case strings.Contains(m.Name, "_bytes"):
		return "By"
	default:
		return ""
	}
}

// OTelName returns the metric's OpenTelemetry name. For example, "router_shed_total" becomes
// "multiraft.router.shed": the component is separated by a dot, and the Prometheus unit and type
// suffixes are dropped.
func (m *Metric) OTelName() string {
	name := strings.TrimSuffix(m.Name, "_total")
	for _, suffix := range []string{"_seconds", "_bytes"} {
		name = strings.TrimSuffix(name, suffix)
	}
	return strings.Replace(Prefix, "_", ".", 1) + strings.Replace(name, "_", ".", 1)
}

// Set collects data points, grouped by metric name.
type Set struct {
	metrics []*Metric
	byName  map[string]*Metric
}

// NewSet returns an empty Set.
func NewSet() *Set { return &Set{byName: map[string]*Metric{}} }

// GetOrCreate returns the named metric. It first adds the metric, without points, if it is new.
func (s *Set) GetOrCreate(k Kind, name, help string, labels []string) *Metric {
	m := s.byName[name]
	if m == nil {
		m = &Metric{Name: name, Kind: k, Help: help, Labels: labels}
		s.byName[name] = m
		s.metrics = append(s.metrics, m)
	}
	return m
}

// Add adds a series to the named metric.
func (s *Set) Add(k Kind, name, help string, labels []string, p Point) {
	m := s.GetOrCreate(k, name, help, labels)
	m.Points = append(m.Points, p)
}

// AddCounters adds the counters and histograms of c.
func (s *Set) AddCounters(c CounterSource) {
	c.Each(func(name, label, value, help string, v uint64) {
		labels, values := labelNameAndValueSlices(label, value)
		s.Add(KindCounter, name, help, labels, Point{LabelValues: values, Value: float64(v)})
	})

	h, ok := c.(histogramSource)
	if !ok {
		return
	}

	h.EachHistogram(func(name, label, value, help string, r measure.Reading) {
		labels, values := labelNameAndValueSlices(label, value)
		s.Add(KindHistogram, name, help, labels, Point{LabelValues: values, Histogram: r})
	})
}

func labelNameAndValueSlices(label, value string) (labels, values []string) {
	if label == "" {
		return nil, nil
	}
	return []string{label}, []string{value}
}

// Sorted returns the metrics, sorted by name.
func (s *Set) Sorted() []*Metric {
	slices.SortFunc(s.metrics, func(a, b *Metric) int { return cmp.Compare(a.Name, b.Name) })
	return s.metrics
}
