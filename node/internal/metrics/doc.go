// Package metrics holds the values of one scrape, and serves them to Prometheus through the OpenTelemetry
// SDK. Package node defines the metrics, because they read the node's components.
package metrics
