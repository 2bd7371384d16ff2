// Package prometheus tests the alerts in deploy/prometheus. promtool checks them and runs their
// unit tests. A real Prometheus then monitors three real nodes, one of which is killed. The alert
// must fire and resolve when the node is back, and every query of the dashboards in deploy/grafana
// must have returned data by then.
//
// The package has only tests. It does not run Grafana, so it checks only the structure of the
// dashboards' JSON and their queries.
package prometheus
