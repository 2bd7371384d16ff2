package node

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
type otelMetricProducer struct{ metrics func() []*metric }

// instrumentationScope is the OpenTelemetry scope name of the node's metrics.
const instrumentationScope = "github.com/multiraftd/multiraftd/node"

// Produce implements the SDK's Producer interface.
func (p otelMetricProducer) Produce(context.Context) ([]metricdata.ScopeMetrics, error) {
	now := time.Now()
	all := p.metrics()
	out := make([]metricdata.Metrics, len(all))
	for i, m := range all {
		out[i] = metricdata.Metrics{
			Name:        m.otelName(),
			Description: m.help,
			Unit:        m.unit(),
			Data:        m.otelAggregation(now),
		}
	}
	return []metricdata.ScopeMetrics{{Scope: instrumentation.Scope{Name: instrumentationScope}, Metrics: out}}, nil
}

func (m *metric) otelAggregation(now time.Time) metricdata.Aggregation {
	switch m.kind {
	case histogram:
		h := metricdata.Histogram[float64]{Temporality: metricdata.CumulativeTemporality}
		for _, p := range m.points {
			h.DataPoints = append(h.DataPoints, metricdata.HistogramDataPoint[float64]{
				Attributes:   m.otelAttributes(p),
				Time:         now,
				Count:        p.histogramSnapshot.Count(),
				Bounds:       p.histogramSnapshot.Bounds,
				BucketCounts: p.histogramSnapshot.Counts,
				Sum:          p.histogramSnapshot.Sum,
			})
		}
		return h
	case counter:
		return metricdata.Sum[float64]{
			DataPoints:  m.otelDataPoints(now),
			Temporality: metricdata.CumulativeTemporality,
			IsMonotonic: true,
		}
	default:
		return metricdata.Gauge[float64]{DataPoints: m.otelDataPoints(now)}
	}
}

func (m *metric) otelDataPoints(now time.Time) []metricdata.DataPoint[float64] {
	points := make([]metricdata.DataPoint[float64], len(m.points))
	for i, p := range m.points {
		points[i] = metricdata.DataPoint[float64]{Attributes: m.otelAttributes(p), Time: now, Value: p.value}
	}
	return points
}

func (m *metric) otelAttributes(p metricPoint) attribute.Set {
	if len(m.labels) == 0 {
		return *attribute.EmptySet()
	}
	kvs := make([]attribute.KeyValue, len(m.labels))
	for i, l := range m.labels {
		kvs[i] = attribute.String(l, p.labelValues[i])
	}
	return attribute.NewSet(kvs...)
}
