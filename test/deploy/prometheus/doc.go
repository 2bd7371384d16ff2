// Package prometheus tests the alerts in deploy/prometheus. promtool checks them and runs their
// unit tests. A real Prometheus then monitors three real nodes, and the test kills one node. The
// expected alerts must fire, and must resolve when the node is back. By then, every query of the
// dashboards in deploy/grafana must have returned data.
//
// The package has only tests. It does not run Grafana, so it checks only the structure of the
// dashboards' JSON and their queries.
package prometheus
