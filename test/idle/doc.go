// Command idle measures what idle Kafka clients cost a node. It first opens connections that fetch
// metadata and then stay silent. It then adds single-member consumer groups that only send
// heartbeats, at the default interval of 3 seconds.
//
//	multiraftd start ... --kafka-addr 127.0.0.1:9092,127.0.0.1:9093 --client-connections-max 10000
//	idle -kafka 127.0.0.1:9092,127.0.0.1:9093 -http 127.0.0.1:7271 -pid PID
//
// Each listener accepts up to --client-connections-max connections, which can be at most half of
// the node's open file limit (ulimit -n). The connections come from 20 loopback addresses, which
// the node treats as 20 hosts. The command prints the node's anonymous resident memory and CPU use
// three times: without clients, with the connections, and with the groups.
package main
