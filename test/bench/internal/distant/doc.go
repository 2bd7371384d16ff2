// Package distant compares the throughput of mrctl produce and kcat over a long round trip. Each
// writes the same lines to one partition of one node, in alternating rounds. The client and the node
// are in separate network namespaces, so TCP is affected by the delay too. It needs root.
package distant
