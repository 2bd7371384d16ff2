package node

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/attribute"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"

	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/router/broker"
)

// counterSource enumerates a package's counters. It may also implement histogramSource.
type counterSource interface {
	Each(f func(name, label, value, help string, v uint64))
}

type histogramSource interface {
	EachHistogram(f func(name, label, value, help string, r measure.Reading))
}

const metricPrefix = "multiraft_"

// metricKind is a Prometheus metric type.
type metricKind string

const (
	counter   metricKind = "counter"
	gauge     metricKind = "gauge"
	histogram metricKind = "histogram"
)

// metric is one metric with its values at the time of a scrape. It is built only for a scrape.
// Between scrapes, components update plain atomic counters, which is cheap on the hot path.
type metric struct {
	name   string // Prometheus name, without metricPrefix
	kind   metricKind
	help   string
	labels []string
	points []metricPoint
}

// metricPoint is one series of a metric: its label values and its current value.
type metricPoint struct {
	labelValues       []string
	value             float64
	histogramSnapshot measure.Reading // set for histograms only
}

// unit returns the metric's unit in OpenTelemetry notation.
func (m *metric) unit() string {
	switch {
	case strings.HasSuffix(m.name, "_seconds"):
		return "s"
	case strings.Contains(m.name, "_bytes"):
		return "By"
	default:
		return ""
	}
}

// otelName returns the metric's OpenTelemetry name. For example, "router_shed_total" becomes
// "multiraft.router.shed": the component is separated by a dot, and the Prometheus unit and type
// suffixes are dropped.
func (m *metric) otelName() string {
	name := strings.TrimSuffix(m.name, "_total")
	for _, suffix := range []string{"_seconds", "_bytes"} {
		name = strings.TrimSuffix(name, suffix)
	}
	return strings.Replace(metricPrefix, "_", ".", 1) + strings.Replace(name, "_", ".", 1)
}

// metricSet collects data points, grouped by metric name.
type metricSet struct {
	metrics []*metric
	byName  map[string]*metric
}

func newMetricSet() *metricSet { return &metricSet{byName: map[string]*metric{}} }

// getOrCreate returns the named metric. It first adds the metric, without points, if it is new.
func (s *metricSet) getOrCreate(k metricKind, name, help string, labels []string) *metric {
	m := s.byName[name]
	if m == nil {
		m = &metric{name: name, kind: k, help: help, labels: labels}
		s.byName[name] = m
		s.metrics = append(s.metrics, m)
	}
	return m
}

func (s *metricSet) add(k metricKind, name, help string, labels []string, p metricPoint) {
	m := s.getOrCreate(k, name, help, labels)
	m.points = append(m.points, p)
}

func (s *metricSet) addCounterSource(c counterSource) {
	c.Each(func(name, label, value, help string, v uint64) {
		labels, values := labelNameAndValueSlices(label, value)
		s.add(counter, name, help, labels, metricPoint{labelValues: values, value: float64(v)})
	})

	h, ok := c.(histogramSource)
	if !ok {
		return
	}

	h.EachHistogram(func(name, label, value, help string, r measure.Reading) {
		labels, values := labelNameAndValueSlices(label, value)
		s.add(histogram, name, help, labels, metricPoint{labelValues: values, histogramSnapshot: r})
	})
}

func labelNameAndValueSlices(label, value string) (labels, values []string) {
	if label == "" {
		return nil, nil
	}
	return []string{label}, []string{value}
}

// nodeMetrics collects the node's metrics on each scrape.
type nodeMetrics struct {
	*sharedNodeState
	registration *registration
}

// collectMetrics returns the current values of all metrics, sorted by name.
func (f *nodeMetrics) collectMetrics() []*metric {
	s := newMetricSet()
	for _, c := range f.counterSources() {
		s.addCounterSource(c)
	}

	rackCounters := new(broker.RackCounters)
	if f.actorsStarted.Load() {
		rackCounters = &f.broker.Reader.RackCounters
	}

	s.addCounterSource(rackCounters)
	f.addGauges(s)
	f.addSchemaValidationCounters(s)
	slices.SortFunc(s.metrics, func(a, b *metric) int { return cmp.Compare(a.name, b.name) })
	return s.metrics
}

// metricsHandler returns the Prometheus handler for /metrics. It serves Go runtime metrics, process
// metrics and the node's own metrics. The node's metrics pass through the OpenTelemetry SDK, so any
// OpenTelemetry exporter that is added later reports the same values.
func (f *nodeMetrics) metricsHandler() (http.Handler, error) {
	reg := prometheus.NewRegistry()
	exporter, err := otelprometheus.New(otelprometheus.WithRegisterer(reg),
		otelprometheus.WithProducer(otelMetricProducer{f.collectMetrics}), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return nil, err
	}

	about := resource.NewSchemaless(attribute.String("service.name", "multiraftd"),
		attribute.String("service.version", f.cfg.Version))
	f.meterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(exporter), sdkmetric.WithResource(about))
	for _, c := range []prometheus.Collector{
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}

	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{}), nil
}
