// Package inspect gathers the status of replicas, nodes and the cluster. [Collector] queries this
// node and its peers, and [StatusReporter] serves the clients' status requests. The rules that
// decide whether a cluster is healthy are in package health.
package inspect
