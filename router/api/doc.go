// Package api is the gRPC adapter of a node. Its handlers call package broker and convert the errors
// to gRPC statuses (errors.go).
//
//	Server    listens on a client address, behind the limits of package guard
//	Services  LogService, AdminService, ConsumerService and AccessService
//	door      the interceptor that authenticates each call and checks its ACLs (rights.go)
//	remote    forwards calls to other nodes, for the broker and for the two streams
//	Peers     the Raft RPCs for a single group, for the node's transport
//
// [Services] creates and closes the node's broker, because programs that assemble a node with package
// router construct only Services. Kafka gets the same broker from [Services.Direct].
//
// # Cluster identity
//
// A server sends its cluster's ID in every response, and rejects a call for another cluster before a
// handler sees it (serve_cluster.go). A forwarded call always names the cluster of the forwarding node.
//
// # Goroutines
//
//	NewServices         the broker's, until Close
//	Server.Start        accepting, until Close; and gRPC's own, per connection and call
//	an Append call      one that reads, ends soon after the call; per node that it forwards to, one that
//	                    connects and sends and one that receives, end before the call
//	fan-outs            one per node asked, end before the call
package api
