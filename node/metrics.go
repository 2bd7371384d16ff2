package node

import (
	"net/http"

	"github.com/multiraftd/multiraftd/node/internal/metrics"
	"github.com/multiraftd/multiraftd/router/broker"
)

// nodeMetrics collects the node's metrics on each scrape.
type nodeMetrics struct {
	*sharedNodeState
	registration *registration
}

// collectMetrics returns the current values of all metrics, sorted by name.
func (f *nodeMetrics) collectMetrics() []*metrics.Metric {
	s := metrics.NewSet()
	for _, c := range f.counterSources() {
		s.AddCounters(c)
	}

	rackCounters := new(broker.RackCounters)
	if f.actorsStarted.Load() {
		rackCounters = &f.broker.Reader.RackCounters
	}

	s.AddCounters(rackCounters)
	f.addGauges(s)
	f.addSchemaValidationCounters(s)
	f.addTrafficCounters(s)
	return s.Sorted()
}

// metricsHandler returns the Prometheus handler for /metrics.
func (f *nodeMetrics) metricsHandler() (h http.Handler, err error) {
	h, f.meterProvider, err = metrics.NewHandler(f.collectMetrics, f.cfg.Version)
	return h, err
}
