// Package idle measures what idle Kafka clients cost a node. It first opens connections that fetch
// metadata and then stay silent. It then adds single-member consumer groups that only send
// heartbeats, at the default interval of 3 seconds.
//
// It starts a single node with two Kafka listeners and --client-connections-max 10000.
//
// Each listener accepts up to --client-connections-max connections, which can be at most half of
// the node's open file limit (ulimit -n). The connections come from 20 loopback addresses, which
// the node treats as 20 hosts. The command prints the node's anonymous resident memory and CPU use
// three times: without clients, with the connections, and with the groups.
package idle
