package metrics

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
)

// otelMetricProducer passes the node's metrics to the OpenTelemetry SDK at scrape time. The SDK's
// instruments are not used, because they take a lock and look up attributes on every measurement,
// and because the SDK has no asynchronous histogram.
type otelMetricProducer struct{ metrics func() []*Metric }

// instrumentationScope is the OpenTelemetry scope name of the node's metrics.
const instrumentationScope = "github.com/multiraftd/multiraftd/node"

// Produce implements the SDK's Producer interface.
func (p otelMetricProducer) Produce(context.Context) ([]metricdata.ScopeMetrics, error) {
	now := time.Now()
	all := p.metrics()
	out := make([]metricdata.Metrics, len(all))
	for i, m := range all {
		out[i] = metricdata.Metrics{
			Name:        m.OTelName(),
			Description: m.Help,
			Unit:        m.Unit(),
			Data:        m.otelAggregation(now),
		}
	}
	return []metricdata.ScopeMetrics{{Scope: instrumentation.Scope{Name: instrumentationScope}, Metrics: out}}, nil
}

func (m *Metric) otelAggregation(now time.Time) metricdata.Aggregation {
	switch m.Kind {
	case KindHistogram:
		h := metricdata.Histogram[float64]{Temporality: metricdata.CumulativeTemporality}
		for _, p := range m.Points {
			h.DataPoints = append(h.DataPoints, metricdata.HistogramDataPoint[float64]{
				Attributes:   m.otelAttributes(p),
				Time:         now,
				Count:        p.Histogram.Count(),
				Bounds:       p.Histogram.Bounds,
				BucketCounts: p.Histogram.Counts,
				Sum:          p.Histogram.Sum,
			})
		}
		return h
	case KindCounter:
		return metricdata.Sum[float64]{
			DataPoints:  m.otelDataPoints(now),
			Temporality: metricdata.CumulativeTemporality,
			IsMonotonic: true,
		}
	default:
		return metricdata.Gauge[float64]{DataPoints: m.otelDataPoints(now)}
	}
}

func (m *Metric) otelDataPoints(now time.Time) []metricdata.DataPoint[float64] {
	points := make([]metricdata.DataPoint[float64], len(m.Points))
	for i, p := range m.Points {
		points[i] = metricdata.DataPoint[float64]{Attributes: m.otelAttributes(p), Time: now, Value: p.Value}
	}
	return points
}

func (m *Metric) otelAttributes(p Point) attribute.Set {
	if len(m.Labels) == 0 {
		return *attribute.EmptySet()
	}
	kvs := make([]attribute.KeyValue, len(m.Labels))
	for i, l := range m.Labels {
		kvs[i] = attribute.String(l, p.LabelValues[i])
	}
	return attribute.NewSet(kvs...)
}
