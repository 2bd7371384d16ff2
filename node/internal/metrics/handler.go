package metrics

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/attribute"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
)

// NewHandler returns the Prometheus handler for /metrics. It serves Go runtime metrics, process
// metrics and the node's own metrics. The node's metrics pass through the OpenTelemetry SDK, so any
// OpenTelemetry exporter that is added later reports the same values.
// The caller must shut down the returned provider.
func NewHandler(collect func() []*Metric, version string) (http.Handler, *sdkmetric.MeterProvider, error) {
	reg := prometheus.NewRegistry()
	exporter, err := otelprometheus.New(otelprometheus.WithRegisterer(reg),
		otelprometheus.WithProducer(otelMetricProducer{collect}), otelprometheus.WithoutScopeInfo())
	if err != nil {
		return nil, nil, err
	}

	about := resource.NewSchemaless(attribute.String("service.name", "multiraftd"),
		attribute.String("service.version", version))
	provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(exporter), sdkmetric.WithResource(about))
	for _, c := range []prometheus.Collector{
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	} {
		if err := reg.Register(c); err != nil {
			return nil, nil, err
		}
	}

	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{}), provider, nil
}
